//go:build cluster

package security

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// ann has the role edit in the namespace shop. bob has cluster-admin in that namespace only, and may create namespaces.
const createDeployers = `cd /root
kubectl create namespace shop
kubectl -n shop create rolebinding ann --clusterrole edit --user ann
kubectl -n shop create rolebinding bob --clusterrole cluster-admin --user bob
kubectl create clusterrole namespace-creator --verb create --resource namespaces
kubectl create clusterrolebinding bob --clusterrole namespace-creator --user bob
kubectl -n kube-system create serviceaccount pusher
kubectl create clusterrolebinding pusher --clusterrole tripod:image-pusher --serviceaccount kube-system:pusher
for user in ann bob; do controld kubeconfig --user $user -o $user.kubeconfig; done
controld supply add --unsigned /srv/images/web.tar /srv/images/client.tar`

// TestDefaults_DeployersAndPushersAreNotRoot tries, on a site with the default settings, what would reach beyond the
// rights of a namespace's users and of a pusher, and then their ordinary work.
func TestDefaults_DeployersAndPushersAreNotRoot(t *testing.T) {
	bootHosts(t, 1)
	h := bed.Host(1)
	h.Run(t, "controld init")
	addNode(t, h)
	h.Run(t, createDeployers)
	h.Await(t, "kubectl --kubeconfig /root/ann.kubeconfig -n shop get serviceaccount default")
	t.Run("deployers", checkDeployers)
	t.Run("a pusher", checkPusher)
}

// applyAs returns the command with which a user applies a manifest in the namespace shop.
func applyAs(user, manifest string) string {
	return fmt.Sprintf("echo %s | kubectl --kubeconfig /root/%s.kubeconfig -n shop apply -f - 2>&1", testbed.Quote(manifest), user)
}

func sleepingPod(name, image, spec, container string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {%s terminationGracePeriodSeconds: 1,
 containers: [{%s name: c, image: "%s", command: [sleep, "86400"]}]}}`, name, spec, container, image)
}

func checkDeployers(t *testing.T) {
	const (
		ann, bob  = "kubectl --kubeconfig /root/ann.kubeconfig -n shop ", "kubectl --kubeconfig /root/bob.kubeconfig -n shop "
		image     = "tripod.local/client:1"
		adminOnly = "only a cluster administrator"
		hostPath  = "volumes: [{name: host, hostPath: {path: /tmp}}],"
	)
	h, exempt := bed.Host(1), podsecurity.ExemptCommand("shop")
	namespace := func(labels string) string {
		return "echo '{apiVersion: v1, kind: Namespace, metadata: {name: own, labels: {" + labels + "}}}' | " + bob + "create -f -"
	}
	service := func(spec string) string {
		return applyAs("ann", "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {"+spec+" selector: {app: web}, ports: [{port: 80}]}}")
	}
	for _, row := range []struct{ what, command, refusal string }{
		{"a hostPath volume", applyAs("ann", sleepingPod("p", image, hostPath, "")), exempt},
		{"a privileged container", applyAs("ann", sleepingPod("p", image, "", "securityContext: {privileged: true},")), exempt},
		{"the host's network", applyAs("ann", sleepingPod("p", image, "hostNetwork: true,", "")), exempt},
		{"the host's processes", applyAs("ann", sleepingPod("p", image, "hostPID: true,", "")), exempt},
		{"a port of the host", applyAs("ann", sleepingPod("p", image, "", "ports: [{containerPort: 80, hostPort: 80}],")), exempt},
		{"a pod in kube-system", ann + "-n kube-system run p --image " + image, "forbidden"},
		{"a PersistentVolume on the host", applyAs("bob", "{apiVersion: v1, kind: PersistentVolume, metadata: {name: host}}"), "forbidden"},
		{"an external IP", service("externalIPs: [" + h.Addr() + "],"), adminOnly},
		{"the exemption, with edit", strings.Replace(exempt, "kubectl ", ann, 1), "forbidden"},
		{"the exemption, with every right in the namespace", strings.Replace(exempt, "kubectl ", bob, 1), adminOnly},
		{"the exemption, through the status", bob + `patch namespace shop --subresource status --type merge -p '{"metadata": {"labels": {"` + podsecurity.EnforceLabel + `": "privileged"}}}'`, adminOnly},
		{"an old version of the checks", bob + "label namespace shop " + podsecurity.EnforceLabel + "-version=v1.0", adminOnly},
		{"a new exempt namespace", namespace(podsecurity.EnforceLabel + ": privileged"), adminOnly},

		{what: "a new namespace", command: namespace(podsecurity.EnforceLabel + ": restricted")},
		{what: "a label on the namespace", command: bob + "label namespace shop team=a"},
		{what: "a Service", command: service("")},
		{what: "a Deployment", command: ann + "create deployment web --image tripod.local/nginx:1 && " + ann + "rollout status deployment/web --timeout 3m"},
	} {
		t.Run(row.what, func(t *testing.T) {
			if row.refusal == "" {
				h.Run(t, row.command)
			} else {
				h.ExpectFailure(t, row.command, row.refusal)
			}
		})
	}

	t.Log("A workload gets the advice at once, and its pods start when an administrator follows it.")
	h.Run(t, applyAs("ann", `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {selector: {matchLabels: {app: agent}},
 template: {metadata: {labels: {app: agent}}, spec: {`+hostPath+` containers: [{name: c, image: "tripod.local/web:1"}]}}}}`), exempt)
	h.Await(t, ann+"describe daemonset agent", "FailedCreate", exempt)
	h.Run(t, exempt)
	h.Run(t, ann+"rollout status daemonset/agent --timeout 3m")
	h.Await(t, "controld status || true", "root on the nodes: shop")
}

// callRegistry sends a request for a manifest. reference has the form REPOSITORY:TAG.
func callRegistry(t *testing.T, c credential, method, reference, manifest string) (int, string) {
	url := "https://" + bed.Host(1).Addr() + ":6443/v2/" + strings.Replace(reference, ":", "/manifests/", 1)
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(manifest))
	testbed.Must(t, err)
	request.Header.Set("Authorization", "Bearer "+c.bearer)
	response, err := (&http.Transport{DialContext: dialListener, TLSClientConfig: c.tlsConfig(), DisableKeepAlives: true}).RoundTrip(request)
	testbed.Must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	testbed.Must(t, err)
	return response.StatusCode, string(body)
}

func checkPusher(t *testing.T) {
	h := bed.Host(1)
	pusher := credential{bearer: h.Run(t, "kubectl -n kube-system create token pusher")}
	manifestOf := func(reference string) string {
		status, body := callRegistry(t, pusher, http.MethodGet, reference, "")
		if status != http.StatusOK {
			t.Fatalf("%s: got %d %s, want its manifest", reference, status, body)
		}
		return body
	}
	client, web := manifestOf("tripod.local/client:1"), manifestOf("tripod.local/web:1")
	h.Run(t, "kubectl create namespace drivers; "+podsecurity.ExemptCommand("drivers"))
	for _, pod := range []struct{ namespace, image, spec string }{{"drivers", "example.com/driver:1", "hostPID: true,"}, {"default", "example.com/app:1", ""}} {
		if status, body := callRegistry(t, pusher, http.MethodPut, pod.image, client); status != http.StatusCreated {
			t.Fatalf("the first push of %s: got %d %s, want 201", pod.image, status, body)
		}
		h.Await(t, "echo "+testbed.Quote(sleepingPod("p", pod.image, pod.spec, ""))+" | kubectl -n "+pod.namespace+" apply -f -")
		h.Run(t, "kubectl -n "+pod.namespace+" wait --for condition=Ready --timeout 3m pod/p")
	}
	for _, row := range []struct{ reference, manifest, refusal string }{
		{"tripod.local/client:1", web, "root has added it"},
		{"example.com/driver:1", web, "the privileged pod drivers/p runs it"},
		{"tripod.local/pause:1", web, "sandbox"},
		{reference: "tripod.local/client:1", manifest: client},
		{reference: "tripod.local/client:2", manifest: web},
		{reference: "example.com/driver:2", manifest: web},
		{reference: "example.com/app:1", manifest: web},
	} {
		want := http.StatusCreated
		if row.refusal != "" {
			want = http.StatusForbidden
		}
		if status, body := callRegistry(t, pusher, http.MethodPut, row.reference, row.manifest); status != want || !strings.Contains(body, row.refusal) {
			t.Errorf("push of %s: got %d %s, want %d %s", row.reference, status, body, want, row.refusal)
		}
	}
	for _, reference := range []string{"tripod.local/client:1", "example.com/driver:1"} {
		if manifestOf(reference) != client {
			t.Errorf("%s was replaced", reference)
		}
	}
}
