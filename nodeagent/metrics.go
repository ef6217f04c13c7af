package nodeagent

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/pkg/version"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// metrics of the agent. Those with kubelet's names are what dashboards and alerts that people have look for.
type metrics struct {
	starts    *prometheus.CounterVec
	toRunning prometheus.Observer
	ends      *prometheus.CounterVec
	evictions *prometheus.CounterVec

	ownUsers, ownUsersFailed prometheus.Counter

	calls, failedCalls      *prometheus.CounterVec
	callTime, groups, turns *prometheus.HistogramVec
	listTime, listInterval  prometheus.Histogram
	lastList                time.Time // for the sync loop alone

	all []prometheus.Collector
}

func newMetrics() *metrics {
	const operation = "operation_type"
	m := &metrics{}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		m.all = append(m.all, c)
		return c
	}
	histogram := func(name, help string, buckets []float64) prometheus.Histogram {
		h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets})
		m.all = append(m.all, h)
		return h
	}
	byOperation := func(name, help string, buckets []float64) *prometheus.HistogramVec {
		h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, []string{operation})
		m.all = append(m.all, h)
		return h
	}
	m.starts = counter("noded_container_starts_total", "Container starts, by result.", "result")
	m.ends = counter("kubelet_terminated_containers_total", "Number of terminated containers.", "container_type", "exit_code", "reason")
	m.evictions = counter("kubelet_evictions", "Number of pods evicted because of node pressure.", "eviction_signal")
	m.ownUsers = counter("kubelet_started_user_namespaced_pods_total", "Number of attempts to start a pod in a user namespace.").WithLabelValues()
	m.ownUsersFailed = counter("kubelet_started_user_namespaced_pods_errors_total", "Number of attempts to start a pod in a user namespace in which the sandbox or a container failed to start.").WithLabelValues()
	m.calls = counter("kubelet_runtime_operations_total", "Number of container runtime operations.", operation)
	m.failedCalls = counter("kubelet_runtime_operations_errors_total", "Number of failed container runtime operations.", operation)
	m.callTime = byOperation("kubelet_runtime_operations_duration_seconds", "Duration of container runtime operations in seconds.", prometheus.ExponentialBuckets(0.005, 2.5, 14))
	m.groups = byOperation("kubelet_cgroup_manager_duration_seconds", "Duration of updating or removing a pod's cgroup in seconds.", prometheus.DefBuckets)
	m.turns = byOperation("kubelet_pod_worker_duration_seconds", "Duration of one pod worker sync in seconds.", prometheus.DefBuckets)
	m.listTime = histogram("kubelet_pleg_relist_duration_seconds", "Duration of listing the runtime's containers in seconds.", prometheus.DefBuckets)
	m.listInterval = histogram("kubelet_pleg_relist_interval_seconds", "Interval between listings of the runtime's containers in seconds.", prometheus.DefBuckets)
	const start = "Seconds from first seeing a pod until its first container is running."
	own := histogram("noded_pod_start_seconds", start, prometheus.ExponentialBuckets(0.1, 2, 10))
	kubelets := histogram("kubelet_pod_start_duration_seconds", start, []float64{0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600})
	m.toRunning = prometheus.ObserverFunc(func(s float64) { own.Observe(s); kubelets.Observe(s) })
	return m
}

// register adds the metrics, the gauges that are computed on each scrape, and others to r, which may be nil.
func (m *metrics) register(r prometheus.Registerer, nodeName string, workers *podWorkers, loop *syncLoop, others ...prometheus.Collector) {
	if r == nil {
		return
	}
	gauge := func(name, help string, labels prometheus.Labels, value func() float64) {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, value))
	}
	r.MustRegister(m.all...)
	r.MustRegister(others...)
	gauge("noded_pods", "Number of pods on this node, including terminated pods.", nil, func() float64 { return float64(workers.count()) })
	gauge("noded_sync_age_seconds", "Seconds since the last iteration of the sync loop.", nil, func() float64 {
		last := loop.lastSync.Load()
		if last == nil {
			return 0
		}
		return time.Since(*last).Seconds()
	})
	gauge("kubelet_node_name", "The node's name; always 1.", prometheus.Labels{"node": nodeName}, func() float64 { return 1 })
	v := version.Get()
	gauge("kubernetes_build_info", "The Kubernetes version of this node; always 1.", prometheus.Labels{"major": v.Major, "minor": v.Minor, "git_version": node.Version,
		"git_commit": v.GitCommit, "git_tree_state": v.GitTreeState, "build_date": v.BuildDate, "go_version": v.GoVersion, "compiler": v.Compiler, "platform": v.Platform}, func() float64 { return 1 })
	gauge("kubelet_running_pods", "Number of pods with a running container.", nil, func() float64 { return takeCensus(workers.pods.all()).pods })
	const containers, help = "kubelet_running_containers", "Containers of this node's pods, by state."
	gauge(containers, help, prometheus.Labels{"container_state": "running"}, func() float64 { return takeCensus(workers.pods.all()).running })
	gauge(containers, help, prometheus.Labels{"container_state": "exited"}, func() float64 { return takeCensus(workers.pods.all()).exited })
}

type census struct{ pods, running, exited float64 }

func takeCensus(all []*v1.Pod) (c census) {
	for _, p := range all {
		before := c.running
		for _, s := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses, p.Status.EphemeralContainerStatuses) {
			if s.State.Running != nil {
				c.running++
			}
		}
		if c.running > before {
			c.pods++
		}
		c.exited += float64(len(endedContainers(&p.Status)))
	}
	return c
}

// containerEnd is how an instance of a container ended.
type containerEnd struct {
	kind string
	*v1.ContainerStateTerminated
}

// endedContainers are the instances that a status knows to have ended, by name and ID. One that is started again at once
// is only ever the last state.
func endedContainers(st *v1.PodStatus) map[[2]string]containerEnd {
	out := map[[2]string]containerEnd{}
	for kind, list := range map[string][]v1.ContainerStatus{"init_container": st.InitContainerStatuses, "container": st.ContainerStatuses, "ephemeral_container": st.EphemeralContainerStatuses} {
		for _, s := range list {
			for _, t := range []*v1.ContainerStateTerminated{s.LastTerminationState.Terminated, s.State.Terminated} {
				if t != nil {
					out[[2]string{s.Name, t.ContainerID}] = containerEnd{kind, t}
				}
			}
		}
	}
	return out
}

// changed counts the containers that have ended in a pod's new status, and had not in the one that it has.
func (m *metrics) changed(pod *v1.Pod, st *v1.PodStatus) {
	if pod == nil {
		return
	}
	known := endedContainers(&pod.Status)
	for instance, e := range endedContainers(st) {
		if _, ok := known[instance]; !ok {
			m.ends.WithLabelValues(e.kind, strconv.Itoa(int(e.ExitCode)), e.Reason).Inc()
		}
	}
}

// listed notes a listing of the runtime that is over.
func (m *metrics) listed(began time.Time) {
	m.listTime.Observe(time.Since(began).Seconds())
	if !m.lastList.IsZero() {
		m.listInterval.Observe(began.Sub(m.lastList).Seconds())
	}
	m.lastList = began
}

// advanced notes a turn of a pod's worker that is over.
func (m *metrics) advanced(began time.Time) {
	m.turns.WithLabelValues("sync").Observe(time.Since(began).Seconds())
}

// countCalls has a connection count the calls of CRI.
func (m *metrics) countCalls() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		began := time.Now()
		err := invoke(ctx, method, req, reply, c, opts...)
		if strings.HasPrefix(method, "/runtime.") {
			op := operationName(method[strings.LastIndexByte(method, '/')+1:])
			m.calls.WithLabelValues(op).Inc()
			m.callTime.WithLabelValues(op).Observe(time.Since(began).Seconds())
			if err != nil {
				m.failedCalls.WithLabelValues(op).Inc()
			}
		}
		return err
	})
}

var operationWords = strings.NewReplacer("PodSandbox", "Podsandbox", "ContainerResources", "Container")

// operationName is kubelet's name for a method of CRI: run_podsandbox for RunPodSandbox.
func operationName(method string) string {
	var b strings.Builder
	for i, r := range operationWords.Replace(method) {
		if i > 0 && unicode.IsUpper(r) {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// timedCgroups notes how long the changes of pods' cgroups take.
type timedCgroups struct {
	*cgroups.Manager
	m *metrics
}

func (c timedCgroups) Ensure(uid types.UID, qos v1.PodQOSClass, l cgroups.Limits) error {
	defer prometheus.NewTimer(c.m.groups.WithLabelValues("update")).ObserveDuration()
	return c.Manager.Ensure(uid, qos, l)
}

func (c timedCgroups) Remove(uid types.UID) error {
	defer prometheus.NewTimer(c.m.groups.WithLabelValues("destroy")).ObserveDuration()
	return c.Manager.Remove(uid)
}
