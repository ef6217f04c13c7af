//go:build system

package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// writes measures creates of ConfigMaps of 1 KiB, and then updates of the same ones. A client stays with one host, but one
// that is alone goes round them: its figure would else be that of a leader, or of a follower, by chance.
func writes(t *testing.T, p *plane.Plane, s scale) (all []measurement) {
	for _, clients := range s.clients {
		rounds := map[string][]load.Result{}
		for range s.rounds {
			settle(t, p)
			ns, conns := namespace(t, p), connect(t, p, max(clients, p.Peers()))
			made := s.objects
			for _, verb := range []struct{ name, method string }{{"create", http.MethodPost}, {"update", http.MethodPut}} {
				wait := p.Profile(t, fmt.Sprintf("%s %d", verb.name, clients), s.writing-time.Second)
				r := load.Drive(t, clients, load.Limits{Ops: made, Time: s.writing}, func() time.Duration { return p.CPU(t) }, func(i int, n int64) error {
					if clients == 1 {
						i = int(n) % len(conns)
					}
					name, url := fmt.Sprintf("w-%05d", n), p.Spread(i)+"/api/v1/namespaces/"+ns+"/configmaps"
					if verb.method == http.MethodPut {
						url += "/" + name
					}
					body, err := configMap(name, verb.name)
					if err != nil {
						return err
					}
					return send(context.Background(), conns[i], verb.method, url, body)
				})
				wait()
				made, rounds[verb.name] = r.Ops, append(rounds[verb.name], r)
			}
		}
		for _, verb := range []string{"create", "update"} {
			all = append(all, summarizeLoadRounds(fmt.Sprintf("ConfigMap %s, 1 KiB, %d clients", verb, clients), rounds[verb])...)
		}
	}
	return all
}

func configMap(name, text string) ([]byte, error) {
	return encode(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{"for": text, "data": strings.Repeat("0123456789abcdef", 64)}}, corev1.SchemeGroupVersion)
}
