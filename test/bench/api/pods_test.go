//go:build system

package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	podsOfNode = 100
	page       = 500 // objects, as kubectl asks for
	listers    = 3
)

// pods measures the control plane at rest, fills it with pods that run on hollow nodes, and measures it at rest again, lists
// of the pods, and how soon some more are bound.
func pods(t *testing.T, p *plane.Plane, s scale) []measurement {
	all := rest(t, p, s, "no node")
	nodes := (s.objects + podsOfNode - 1) / podsOfNode
	p.Grow(t, nodes)
	p.Kubelets(t)
	ns := namespace(t, p)
	all = append(all, summarizeLoadRounds(fmt.Sprintf("pod create, %d by %d clients", s.objects, runners), []load.Result{run(t, p, ns, s.objects, nodes)})...)
	all = append(all, rest(t, p, s, fmt.Sprintf("%d pods, %d nodes", s.objects, nodes))...)

	for _, kind := range []struct {
		name, accept string
		limit        int
	}{
		{"JSON", inJSON, 0},
		{"protobuf", inProtobuf, 0},
		{fmt.Sprintf("JSON, %d a page", page), inJSON, page},
	} {
		rounds := runRounds(t, p, s.rounds, func() load.Result {
			conns := connect(t, p, listers)
			defer p.Profile(t, "list "+kind.name, s.lists.Time)()
			return load.Drive(t, listers, s.lists, func() time.Duration { return p.CPU(t) }, func(i int, _ int64) error {
				return list(conns[i], p.Spread(i)+"/api/v1/namespaces/"+ns+"/pods", kind.accept, kind.limit)
			})
		})
		all = append(all, summarizeLoadRounds(fmt.Sprintf("list of %d pods, %s, %d clients", s.objects, kind.name, listers), rounds)...)
	}
	return append(all, measureBindLatency(t, p, s)...)
}

// runners is how many clients create the pods.
const runners = 50

// run creates pods that are bound already, and returns what that gave when the kubelets say that all of them run.
func run(t *testing.T, p *plane.Plane, ns string, n, nodes int) load.Result {
	t.Helper()
	conns := connect(t, p, runners)
	defer p.Profile(t, "pod create", 5*time.Second)()
	r := load.Drive(t, runners, load.Limits{Ops: n}, func() time.Duration { return p.CPU(t) }, func(i int, call int64) error {
		pod := plane.Pod(fmt.Sprintf("p-%05d", call))
		pod.Spec.NodeName = plane.NodeName(int(call) % nodes)
		body, err := encode(pod, corev1.SchemeGroupVersion)
		if err != nil {
			return err
		}
		return send(context.Background(), conns[i], http.MethodPost, p.Spread(i)+"/api/v1/namespaces/"+ns+"/pods", body)
	})
	c := p.Client(t)
	plane.Await(t, "pods that run", func(ctx context.Context) error {
		l, err := c.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{FieldSelector: "status.phase!=Running", Limit: 1})
		if err == nil && len(l.Items) > 0 {
			time.Sleep(time.Second) // a list of all of them is not for free
			err = fmt.Errorf("%s does not run yet", l.Items[0].Name)
		}
		return err
	})
	return r
}

// rest measures while nothing happens but that the nodes, if there are any, renew their leases.
func rest(t *testing.T, p *plane.Plane, s scale, with string) []measurement {
	settle(t, p)
	defer p.Profile(t, "rest "+with, s.rest)()
	began, spent := time.Now(), p.CPU(t)
	time.Sleep(s.rest)
	return []measurement{
		{"at rest, " + with + ": processor time", "% of a core", 100 * (p.CPU(t) - spent).Seconds() / time.Since(began).Seconds(), figure.Less},
		{"at rest, " + with + ": resident memory", "MiB", p.Memory(t), figure.Less},
	}
}

// next is where a list goes on. It stands near the beginning of an answer in JSON.
var next = regexp.MustCompile(`"continue":"([^"]+)"`)

// list reads a whole list, in pages where limit is above 0.
func list(c *http.Client, path, accept string, limit int) error {
	q := url.Values{}
	if limit > 0 {
		q.Set("limit", fmt.Sprint(limit))
	}
	for {
		resp, err := request(context.Background(), c, http.MethodGet, path+"?"+q.Encode(), accept, nil)
		if err != nil {
			return err
		}
		head := make([]byte, 1024)
		n, err := io.ReadFull(resp.Body, head)
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
		}
		resp.Body.Close()
		if err != nil {
			return fmt.Errorf("read a list: %w", err)
		}
		m := next.FindSubmatch(head[:n])
		if limit == 0 || m == nil {
			return nil
		}
		q.Set("continue", string(m[1]))
	}
}
