package metricsapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"time"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/encoding/protodelim"
	v1 "k8s.io/api/core/v1"
)

const (
	// protobufMediaType is Prometheus' protobuf format. Every noded serves it, and it is much cheaper to parse than text.
	protobufMediaType = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
	// maxResponseBytes is enough for several thousand containers.
	maxResponseBytes = 4 << 20
	defaultPort      = 10250
)

// containerKey identifies a container. The zero value stands for the node itself.
type containerKey struct{ namespace, pod, container string }

// counters holds the raw metrics of a container or node. The times come from the node's clock.
type counters struct {
	measuredAt, startedAt time.Time // startedAt is zero if the node does not report it
	cpu, memory           float64   // seconds, bytes
	hasCPU, hasMemory     bool
}

// sample is the result of one scrape. It was taken between requestedAt and receivedAt, on this process's clock.
type sample struct {
	requestedAt, receivedAt time.Time
	byContainer             map[containerKey]counters
}

// kubeletAddress returns the node's endpoint, the same one that the API server uses for logs.
func kubeletAddress(n *v1.Node) (string, error) {
	port := int(n.Status.DaemonEndpoints.KubeletEndpoint.Port)
	if port <= 0 {
		port = defaultPort
	}
	for _, kind := range []v1.NodeAddressType{v1.NodeInternalIP, v1.NodeExternalIP, v1.NodeHostName} {
		for _, a := range n.Status.Addresses {
			if a.Type == kind {
				return net.JoinHostPort(a.Address, strconv.Itoa(port)), nil
			}
		}
	}
	return "", errors.New("the node has no address")
}

// scrapeNode fetches a node's metrics. It does not follow redirects.
func scrapeNode(ctx context.Context, t http.RoundTripper, n *v1.Node) (*sample, error) {
	host, err := kubeletAddress(n)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https:///metrics/resource", nil)
	if err != nil {
		return nil, err
	}
	req.URL.Host = host // set separately, so that a node cannot inject a path through its address
	req.Header = http.Header{"Accept": {protobufMediaType}, "Accept-Encoding": {"identity"}}
	r := &sample{requestedAt: time.Now()}
	resp, err := t.RoundTrip(req)
	if errors.Is(err, net.ErrClosed) {
		// client-go closes all of its connections, including new ones, when it loads a renewed client certificate.
		resp, err = t.RoundTrip(req)
	}
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned status %d", req.URL, resp.StatusCode)
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxResponseBytes))
	r.receivedAt = time.Now()
	if err == nil {
		r.byContainer, err = parseResourceMetrics(body)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", req.URL, err)
	}
	return r, nil
}

// parseResourceMetrics extracts the required series, which https://kubernetes.io/docs/reference/instrumentation/node-metrics
// describes.
func parseResourceMetrics(body []byte) (map[containerKey]counters, error) {
	out := map[containerKey]counters{}
	for in := bytes.NewReader(body); in.Len() > 0; {
		var f dto.MetricFamily
		if err := (protodelim.UnmarshalOptions{MaxSize: maxResponseBytes}).UnmarshalFrom(in, &f); err != nil {
			return nil, err
		}
		for _, m := range f.Metric {
			v := m.GetCounter().GetValue() + m.GetGauge().GetValue()
			if math.IsNaN(v) || v < 0 || v >= 1<<62 {
				continue
			}
			s := containerKeyOf(m)
			c := out[s]
			switch f.GetName() {
			case "node_cpu_usage_seconds_total", "container_cpu_usage_seconds_total":
				c.cpu, c.hasCPU, c.measuredAt = v, true, time.UnixMilli(m.GetTimestampMs())
			case "node_memory_working_set_bytes", "container_memory_working_set_bytes":
				c.memory, c.hasMemory = v, true
			case "container_start_time_seconds":
				c.startedAt = time.Unix(int64(v), 0) // whole seconds, as in a pod's status
			default:
				continue
			}
			out[s] = c
		}
	}
	if !out[containerKey{}].hasCPU {
		return nil, errors.New("the node reported no CPU usage for itself: see `journalctl -u noded` on the node")
	}
	return out, nil
}

func containerKeyOf(m *dto.Metric) (s containerKey) {
	for _, l := range m.Label {
		switch l.GetName() {
		case "namespace":
			s.namespace = l.GetValue()
		case "pod":
			s.pod = l.GetValue()
		case "container":
			s.container = l.GetValue()
		}
	}
	return s
}
