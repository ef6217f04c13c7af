//go:build cluster

package requirements

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

const (
	customAPI   = "custom.metrics.k8s.io/v1beta2"
	externalAPI = "external.metrics.k8s.io/v1beta1"
)

// metricsAdapter serves the custom and external metrics APIs. Each metric reports the same total load, and fails while the
// load is zero.
type metricsAdapter struct{ load atomic.Int64 }

func (a *metricsAdapter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const list = `{"apiVersion":%q,"kind":%q,"items":[%s]}`
	path, load, selector := strings.TrimPrefix(r.URL.Path, "/apis/"), a.load.Load(), r.URL.Query().Get("labelSelector")
	switch {
	case path == customAPI || path == externalAPI:
		resource := map[string]string{customAPI: "pods/sessions", externalAPI: "queue_length"}[path]
		replyJSON(w, `{"apiVersion":"v1","kind":"APIResourceList","groupVersion":%q,"resources":[{"name":%q,"namespaced":true,"kind":"MetricValueList","verbs":["get"]}]}`, path, resource)
	case load == 0:
		http.NotFound(w, r)
	case path == customAPI+"/namespaces/default/pods/*/sessions" && selector == "app=by-pods":
		out, err := first.Try("kubectl get pods -l app=by-pods -o 'jsonpath={.items[*].metadata.name}'")
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		pods := strings.Fields(out)
		var items []string
		for _, pod := range pods {
			items = append(items, fmt.Sprintf(`{"describedObject":{"kind":"Pod","namespace":"default","name":%q},"value":"%dm"}`, pod, 1000*load/int64(len(pods))))
		}
		replyJSON(w, list, customAPI, "MetricValueList", strings.Join(items, ","))
	case path == customAPI+"/namespaces/default/services/web/requests_per_second":
		replyJSON(w, list, customAPI, "MetricValueList", fmt.Sprintf(`{"describedObject":{"kind":"Service","namespace":"default","name":"web"},"value":"%d"}`, load))
	case path == externalAPI+"/namespaces/default/queue_length" && selector == "queue=orders":
		// The HPA must add up the series.
		replyJSON(w, list, externalAPI, "ExternalMetricValueList", fmt.Sprintf(`{"value":"%[1]d"},{"value":"%[1]d"}`, load/2))
	default:
		http.NotFound(w, r)
	}
}

// register serves the adapter through API aggregation, with certificates verified in both directions.
func (a *metricsAdapter) register(t *testing.T) {
	frontProxyCA := x509.NewCertPool()
	frontProxyCA.AppendCertsFromPEM([]byte(first.Run(t, "kubectl -n kube-system get configmap extension-apiserver-authentication -o jsonpath={.data.requestheader-client-ca-file}")))
	address, caBundle := serveTLS(t, a, frontProxyCA)
	manifest := fmt.Sprintf(`
apiVersion: v1
kind: Service
metadata: {name: adapter}
spec: {ports: [{name: https, port: 443}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: adapter, labels: {kubernetes.io/service-name: adapter}}
addressType: IPv4
endpoints: [{addresses: [%s], conditions: {ready: true}}]
ports: [{name: https, port: %d}]`, address.IP, address.Port)
	for _, api := range []string{customAPI, externalAPI} {
		group, version, _ := strings.Cut(api, "/")
		manifest += fmt.Sprintf(`
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: %[2]s.%[1]s}
spec: {group: %[1]s, version: %[2]s, groupPriorityMinimum: 100, versionPriority: 100, caBundle: %[3]s, service: {namespace: default, name: adapter}}`, group, version, caBundle)
	}
	apply(t, manifest)
	first.AwaitEqual(t, "kubectl get apiservices | grep -c 'default/adapter *True'", "2")
}

// Each metric of the manual's example scales its own Deployment. All have a target of 10 per pod.
func TestHPA_ScalesOnPodsObjectAndExternalMetrics(t *testing.T) {
	bed.AwaitHealthy(t)
	adapter := &metricsAdapter{}
	adapter.load.Store(30)
	adapter.register(t)
	var manifest string
	for _, metric := range strings.Split(manualBlock(t, "workloads/usage.md", "type: External"), "  - type: ")[1:] {
		name := "by-" + strings.ToLower(strings.Fields(metric)[0])
		manifest += deployment(name, 1, 10, "") + fmt.Sprintf(`---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: %[1]s}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: %[1]s}
  maxReplicas: 5
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
  metrics:
  - type: %[2]s`, name, metric)
	}
	apply(t, manifest)
	const replicas = "kubectl get deployment by-pods by-object by-external -o 'jsonpath={range .items[*]}{.status.readyReplicas}/{.spec.replicas} {end}'"
	first.AwaitEqual(t, replicas, "3/3 3/3 3/3")

	adapter.load.Store(0)
	first.AwaitEqual(t, `kubectl get hpa -o 'jsonpath={.items[*].status.conditions[?(@.type=="ScalingActive")].reason}'`, "FailedGetExternalMetric FailedGetObjectMetric FailedGetPodsMetric")
	first.AwaitEqual(t, replicas, "3/3 3/3 3/3")

	adapter.load.Store(20)
	first.AwaitEqual(t, replicas, "2/2 2/2 2/2")
}
