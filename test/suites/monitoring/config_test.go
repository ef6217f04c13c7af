//go:build cluster

package monitoring

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/fleet"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// ruleFile omits the groups' intervals, so that every rule is evaluated often.
type ruleFile struct {
	Groups []struct {
		Name  string            `json:"name"`
		Rules []json.RawMessage `json:"rules"`
	} `json:"groups"`
}

type scrapeJob map[string]json.RawMessage

// configuration is what the values, and the chart if there is one, give to Prometheus and Grafana.
type configuration struct {
	jobs         []scrapeJob
	rules        ruleFile
	chartQueries []query
}

func output(t *testing.T, stdin []byte, program string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stdin, cmd.Stderr = fleet.Top(), bytes.NewReader(stdin), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return out
}

func encode[T any](t *testing.T, value T) []byte {
	data, err := json.Marshal(value)
	testbed.Must(t, err)
	return data
}

func loadConfiguration(t *testing.T) configuration {
	var values struct {
		Prometheus struct {
			PrometheusSpec struct{ AdditionalScrapeConfigs []scrapeJob }
		}
		KubeAPIServer, Kubelet struct {
			ServiceMonitor struct{ MetricRelabelings json.RawMessage }
		}
		AdditionalPrometheusRulesMap struct{ Tripod ruleFile }
	}
	text := output(t, nil, "sh", exampleDir+"print-values")
	testbed.Must(t, yaml.Unmarshal(text, &values))
	c := configuration{jobs: values.Prometheus.PrometheusSpec.AdditionalScrapeConfigs, rules: values.AdditionalPrometheusRulesMap.Tripod}
	if chart := os.Getenv("CHART"); chart != "" {
		c = renderChart(t, chart, text)
	}
	// addJob stands in for the operator. It copies the discovery and the credentials of another job.
	addJob := func(name, like string, relabelings []byte) scrapeJob {
		i := slices.IndexFunc(c.jobs, func(j scrapeJob) bool { return bytes.Equal(j["job_name"], encode(t, like)) })
		if i < 0 {
			t.Fatalf("the values lack the job %s", like)
		}
		job := maps.Clone(c.jobs[i])
		job["job_name"], job["metric_relabel_configs"] = encode(t, name), bytes.ReplaceAll(relabelings, []byte("sourceLabels"), []byte("source_labels"))
		c.jobs = append(c.jobs, job)
		return job
	}
	addJob("apiserver", "kube-scheduler", values.KubeAPIServer.ServiceMonitor.MetricRelabelings)
	for _, path := range []string{"/metrics", "/metrics/cadvisor"} {
		job := addJob("kubelet"+path, "kube-proxy", values.Kubelet.ServiceMonitor.MetricRelabelings)
		job["metrics_path"], job["honor_labels"] = encode(t, path), encode(t, true)
		job["relabel_configs"] = fmt.Appendf(nil, `[{"target_label": "job", "replacement": "kubelet"}, {"target_label": "metrics_path", "replacement": %q},
			{"target_label": "node", "source_labels": ["__meta_kubernetes_node_name"]}]`, path)
	}
	return c
}

func renderChart(t *testing.T, chart string, values []byte) (c configuration) {
	prerequisite.Programs(t, "helm")
	rendered := output(t, values, "helm", "template", "stack", chart, "--namespace=monitoring", "--values=-")
	if bytes.Contains(rendered, []byte("nodes/proxy")) {
		t.Error("the chart grants nodes/proxy, which allows running commands in containers")
	}
	for document := range bytes.SplitSeq(rendered, []byte("\n---\n")) {
		var object struct {
			Spec ruleFile
			Data map[string]string
		}
		testbed.Must(t, yaml.Unmarshal(document, &object))
		c.rules.Groups = append(c.rules.Groups, object.Spec.Groups...)
		for name, text := range object.Data {
			if strings.HasSuffix(name, ".json") {
				c.chartQueries = append(c.chartQueries, dashboardQueries(t, text)...)
			} else if name == "additional-scrape-configs.yaml" {
				jobs, err := base64.StdEncoding.DecodeString(text)
				testbed.Must(t, err)
				testbed.Must(t, yaml.Unmarshal(jobs, &c.jobs))
			}
		}
	}
	return c
}

func (c configuration) prometheusYAML(t *testing.T) []byte {
	return fmt.Appendf(nil, "global: {scrape_interval: %[1]s, scrape_timeout: %[1]s, evaluation_interval: %[1]s}\nrule_files: [rules.yaml]\nscrape_configs: %s\n",
		scrapeInterval, encode(t, c.jobs))
}
