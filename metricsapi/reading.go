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
	// format is Prometheus' binary one, which every noded serves, and which costs a fraction of the text to read.
	format = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
	// mostBytes of an answer are room for some thousand containers.
	mostBytes   = 4 << 20
	defaultPort = 10250
)

// subject is a container, or the node itself where it is zero.
type subject struct{ namespace, pod, container string }

// counters are what a node says of a subject. Times are of the node's clock.
type counters struct {
	at, started       time.Time // started is zero where the node does not say
	cpu, memory       float64   // seconds, bytes
	hasCPU, hasMemory bool
}

// reading is one answer of a node. It was made between asked and answered, by this process's clock.
type reading struct {
	asked, answered time.Time
	of              map[subject]counters
}

// address is where the API server reaches a node for logs too.
func address(n *v1.Node) (string, error) {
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
	return "", errors.New("it has no address")
}

// read asks a node. It follows no redirect.
func read(ctx context.Context, t http.RoundTripper, n *v1.Node) (*reading, error) {
	host, err := address(n)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https:///metrics/resource", nil)
	if err != nil {
		return nil, err
	}
	req.URL.Host = host // what a node writes there is a host, and never a path
	req.Header = http.Header{"Accept": {format}, "Accept-Encoding": {"identity"}}
	r := &reading{asked: time.Now()}
	resp, err := t.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers with status %d", req.URL, resp.StatusCode)
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, mostBytes))
	r.answered = time.Now()
	if err == nil {
		r.of, err = parse(body)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", req.URL, err)
	}
	return r, nil
}

// parse takes the series of https://kubernetes.io/docs/reference/instrumentation/node-metrics that are needed.
func parse(body []byte) (map[subject]counters, error) {
	out := map[subject]counters{}
	for in := bytes.NewReader(body); in.Len() > 0; {
		var f dto.MetricFamily
		if err := (protodelim.UnmarshalOptions{MaxSize: mostBytes}).UnmarshalFrom(in, &f); err != nil {
			return nil, err
		}
		for _, m := range f.Metric {
			v := m.GetCounter().GetValue() + m.GetGauge().GetValue()
			if math.IsNaN(v) || v < 0 || v >= 1<<62 {
				continue
			}
			s := subjectOf(m)
			c := out[s]
			switch f.GetName() {
			case "node_cpu_usage_seconds_total", "container_cpu_usage_seconds_total":
				c.cpu, c.hasCPU, c.at = v, true, time.UnixMilli(m.GetTimestampMs())
			case "node_memory_working_set_bytes", "container_memory_working_set_bytes":
				c.memory, c.hasMemory = v, true
			case "container_start_time_seconds":
				c.started = time.Unix(int64(v), 0) // as a pod's status has it
			default:
				continue
			}
			out[s] = c
		}
	}
	if !out[subject{}].hasCPU {
		return nil, errors.New("the node could not measure itself: see `journalctl -u noded` there")
	}
	return out, nil
}

func subjectOf(m *dto.Metric) (s subject) {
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
