//go:build cluster

package monitoring

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/common/model"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// scrapeInterval is also the interval of rule evaluation.
const scrapeInterval = 15 * time.Second

func prometheusBinary(t *testing.T) string {
	if path := os.Getenv("PROMETHEUS"); path != "" {
		return path
	}
	prefix := filepath.Join(cmp.Or(os.Getenv("TRIPOD_CACHE"), "/var/cache/tripod"), "prometheus-conda")
	path := filepath.Join(prefix, "bin/prometheus")
	if _, err := os.Stat(path); err != nil {
		prerequisite.Programs(t, "micromamba")
		output(t, nil, "micromamba", "create", "-q", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", "prometheus")
	}
	return path
}

// startPrometheus runs Prometheus on host 1 with the files and variables of a pod, so that the jobs need no change.
func startPrometheus(t *testing.T, bed *testbed.Testbed, binary string, c configuration) {
	host := bed.Host(1)
	host.Run(t, "systemctl stop prometheus || true; rm -rf /opt/prometheus; mkdir -p /opt/prometheus")
	host.CopyFile(t, binary, "/opt/prometheus/prometheus")
	host.WriteFile(t, "/opt/prometheus/prometheus.yml", string(c.prometheusYAML(t)))
	host.WriteFile(t, "/opt/prometheus/rules.yaml", string(encode(t, c.rules)))
	host.Run(t, `account=/var/run/secrets/kubernetes.io/serviceaccount
		umask 077
		mkdir -p $account
		kubectl create token prometheus --duration 24h >$account/token
		cp /var/lib/noded/ca.crt $account/
		chmod +x /opt/prometheus/prometheus
		api=$(kubectl get service kubernetes -o 'jsonpath={.spec.clusterIP}')
		systemd-run --unit prometheus --collect --working-directory /opt/prometheus \
			-E KUBERNETES_SERVICE_HOST=$api -E KUBERNETES_SERVICE_PORT=443 /opt/prometheus/prometheus`)
}

// prometheus is a client of the Prometheus API.
type prometheus struct {
	client  *http.Client
	address string
}

func get[T any](p prometheus, path string) (T, error) {
	var body struct {
		Data  T
		Error string
	}
	response, err := p.client.Get("http://" + p.address + "/api/v1/" + path)
	if err != nil {
		return body.Data, err
	}
	defer response.Body.Close()
	if err = json.NewDecoder(response.Body).Decode(&body); err == nil && body.Error != "" {
		err = fmt.Errorf("%s: %s", path, body.Error)
	}
	return body.Data, err
}

func (p prometheus) query(t *testing.T, expr string) model.Vector {
	t.Helper()
	data, err := get[struct{ Result model.Vector }](p, "query?query="+url.QueryEscape(expr))
	if err != nil {
		t.Fatalf("%s: %v", expr, err)
	}
	return data.Result
}

type rule struct {
	Name, Type, Query, Health, LastError string
	Duration                             float64 // "for", in seconds
	Alerts                               []alert
	LastEvaluation                       time.Time
}

type alert struct {
	Labels   map[string]string
	ActiveAt time.Time
	Value    model.SampleValue
}

func (p prometheus) rules(t *testing.T) (all []rule) {
	data, err := get[struct{ Groups []struct{ Rules []rule } }](p, "rules")
	testbed.Must(t, err)
	for _, group := range data.Groups {
		all = append(all, group.Rules...)
	}
	return all
}

func (p prometheus) awaitTargets(t *testing.T, want int) {
	t.Helper()
	type target struct{ ScrapePool, ScrapeURL, Health, LastError string }
	testbed.Await(t, "all targets are up (see `journalctl -u prometheus` on host 1)", func() error {
		data, err := get[struct{ ActiveTargets []target }](p, "targets?state=active")
		for _, target := range data.ActiveTargets {
			if target.Health != "up" {
				return fmt.Errorf("got %+v", target)
			}
		}
		if err == nil && len(data.ActiveTargets) != want {
			return fmt.Errorf("got the targets %v, want %d", data.ActiveTargets, want)
		}
		return err
	})
}
