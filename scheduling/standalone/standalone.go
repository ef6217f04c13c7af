// Package standalone runs the scheduler as a process of its own, beside the one
// of the control plane: for pods that name it, as one of several that elect one
// by a Lease.
package standalone

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
	"github.com/tripod-cluster/tripod/scheduling"
	"github.com/tripod-cluster/tripod/scheduling/profile"
)

// Options of a run.
type Options struct {
	// Kubeconfig is the path of the file that says how to reach the API.
	Kubeconfig string
	// Profiles say how to place pods, and by clientConnection and leaderElection how
	// to behave as a process.
	Profiles *profile.Config
	// MetricsAddress is the host:port that serves /metrics and, unless the
	// configuration says enableProfiling: false, /debug/pprof, to everyone who
	// reaches it. Empty: none.
	MetricsAddress string
	Log            *slog.Logger
}

// What holds where the configuration says nothing: kube-scheduler's figures, but
// for the client's rates, which its API server bounds.
const (
	leaseNamespace = metav1.NamespaceSystem
	leaseName      = "tripod-scheduler"
	leaseDuration  = 15 * time.Second
	renewDeadline  = 10 * time.Second
	retryPeriod    = 2 * time.Second
	clientQPS      = 1000
	clientBurst    = 2000
)

// loadKubeconfig uses the pod's ServiceAccount if path is empty.
func loadKubeconfig(path string) (*rest.Config, error) {
	if path == "" {
		return rest.InClusterConfig()
	}
	return kubeconfigfile.RESTConfig(path)
}

// Run places pods until ctx ends, while it holds the Lease. It returns an error
// when it has lost that: the process ends then, and is started again.
func Run(ctx context.Context, o Options) error {
	src := &o.Profiles.Source
	conf, err := loadKubeconfig(o.Kubeconfig)
	if err != nil {
		return fmt.Errorf("read kubeconfig %s: %w", o.Kubeconfig, err)
	}
	conf.QPS, conf.Burst, conf.UserAgent = clientQPS, clientBurst, "controld-scheduler"
	if c := src.ClientConnection; c.QPS != 0 {
		conf.QPS, conf.Burst = c.QPS, int(max(c.Burst, 1))
	}
	// Protobuf, as kube-scheduler, where the configuration says nothing: it costs both ends a fraction of JSON.
	conf.ContentType = or(src.ClientConnection.ContentType, runtime.ContentTypeProtobuf)
	conf.AcceptContentTypes = or(src.ClientConnection.AcceptContentTypes, runtime.ContentTypeProtobuf+","+runtime.ContentTypeJSON)
	client, err := kubernetes.NewForConfig(conf)
	if err != nil {
		return fmt.Errorf("create client: %w", err)
	}
	reg := prometheus.NewRegistry()
	if o.MetricsAddress != "" {
		stop, err := serve(o.MetricsAddress, reg, src.EnableProfiling == nil || *src.EnableProfiling)
		if err != nil {
			return err
		}
		defer stop()
	}
	run := func(ctx context.Context) error {
		factory := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(dropManagedFields))
		factory.InformerFor(&resourcev1.DeviceTaintRule{}, newTaintRuleInformer)
		s, err := scheduling.New(scheduling.Config{Client: client, Informers: factory, Profiles: o.Profiles, Log: o.Log, Registerer: reg})
		if err != nil {
			return err
		}
		defer factory.Shutdown()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return s.Run(ctx)
	}
	le := src.LeaderElection
	if le.LeaderElect != nil && !*le.LeaderElect {
		return run(ctx)
	}
	host, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("no host name: %w", err)
	}
	lock := &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: or(le.ResourceNamespace, leaseNamespace), Name: or(le.ResourceName, leaseName)},
		Client:     client.CoordinationV1(),
		LockConfig: resourcelock.ResourceLockConfig{Identity: host + "_" + string(uuid.NewUUID())},
	}
	o.Log.Info("waiting for the leader lease", "lease", lock.Describe(), "as", lock.Identity())
	return runElected(ctx, leaderelection.LeaderElectionConfig{
		Lock: lock, Name: leaseName,
		LeaseDuration: or(le.LeaseDuration.Duration, leaseDuration), RenewDeadline: or(le.RenewDeadline.Duration, renewDeadline), RetryPeriod: or(le.RetryPeriod.Duration, retryPeriod),
	}, run)
}

// serve answers for metrics, and profiles where they are wanted, until stop.
func serve(addr string, reg *prometheus.Registry, profiles bool) (stop func(), err error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("serve metrics: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	if profiles {
		mux.HandleFunc("GET /debug/pprof/", pprof.Index)
		mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	}
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go srv.Serve(l) //nolint:errcheck // it ends by stop alone
	return func() { srv.Close() }, nil
}

// dropManagedFields keeps what nobody reads out of the caches.
func dropManagedFields(o any) (any, error) {
	if m, err := meta.Accessor(o); err == nil {
		m.SetManagedFields(nil)
	}
	return o, nil
}

func or[T comparable](v, byDefault T) T {
	var zero T
	if v == zero {
		return byDefault
	}
	return v
}
