//go:build cluster

package e2e

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// daemonSetManifest returns a DaemonSet with one container, whose /notes directory survives a power cut.
func daemonSetManifest(app, container string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: %[1]s}
spec:
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{name: notes, emptyDir: {}}]
      containers: [{name: main, volumeMounts: [{name: notes, mountPath: /notes}], %[2]s}]
`, app, container)
}

func shellContainer(script string) string {
	return fmt.Sprintf(`image: "tripod.local/client:1", command: [sh, -c, %q]`, script)
}

// networkPolicy is a NetworkPolicy for the pods of an app.
func networkPolicy(name, app, spec string) string {
	return fmt.Sprintf("---\napiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: %s}\nspec: {podSelector: {matchLabels: {app: %s}}, %s}\n", name, app, spec)
}

var (
	denyAll      = networkPolicy("deny", "web", "policyTypes: [Ingress]")
	allowClients = networkPolicy("friends", "web", "ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [friend, prisoner]}]}}], ports: [{port: http}]}]")
	denyEgress   = networkPolicy("prison", "prisoner", "policyTypes: [Egress]")
)

// policyWorkloads runs three pods on every host: a web server with a readiness probe, a client that allowClients admits
// (app=friend), and a client that it does not admit (app=stranger).
var policyWorkloads = daemonSetManifest("web", `image: "tripod.local/web:1", ports: [{name: http, containerPort: 8080}], readinessProbe: {httpGet: {port: http}, periodSeconds: 1}`) +
	daemonSetManifest("friend", shellContainer("sleep 100000")) + daemonSetManifest("stranger", shellContainer("sleep 100000")) + `---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
`

// policyFixture is a namespace that runs policyWorkloads.
type policyFixture struct {
	t                                  *testing.T
	ns                                 string
	web, allowedClients, deniedClients []corev1.Pod // by host
	targetAddresses                    []string     // the name of the Service and every address of every web pod
}

func newPolicyFixture(t *testing.T) *policyFixture {
	w := &policyFixture{t: t, ns: namespace(t), targetAddresses: []string{"web"}}
	manifest(t, w.ns, policyWorkloads)
	w.web, w.allowedClients, w.deniedClients = w.pods("web"), w.pods("friend"), w.pods("stranger")
	for _, p := range w.web {
		w.targetAddresses = append(w.targetAddresses, serverAddresses(p)...)
	}
	return w
}

func (w *policyFixture) pods(app string) []corev1.Pod {
	return slices.SortedFunc(slices.Values(waitReady(w.t, w.ns, "app="+app, hosts)), func(a, b corev1.Pod) int { return strings.Compare(a.Spec.NodeName, b.Spec.NodeName) })
}

func serverAddresses(p corev1.Pod) (out []string) {
	for _, ip := range p.Status.PodIPs {
		out = append(out, net.JoinHostPort(ip.IP, "8080"))
	}
	return out
}

// execUntilSuccess runs a script in all the pods concurrently until it succeeds in all, and returns each pod's output.
func (w *policyFixture) execUntilSuccess(what string, pods []corev1.Pod, script string) []string {
	w.t.Helper()
	out, errs := make([]string, len(pods)), make([]error, len(pods))
	eventually(w.t, 3*time.Minute, what, func() error {
		var wg sync.WaitGroup
		for i, p := range pods {
			wg.Go(func() { out[i], errs[i] = tryKubectl("-n", w.ns, "exec", p.Name, "--", "sh", "-c", script) })
		}
		wg.Wait()
		return errors.Join(errs...)
	})
	return out
}

// probeScript returns a script that requests all the addresses concurrently and prints those that respond.
func probeScript(seconds string, addrs []string) string {
	return "(set -f; for a in " + strings.Join(addrs, " ") + "; do (curl -gs -o /dev/null --max-time " + seconds + " http://$a && echo $a) & done; wait)"
}

// waitForReachability waits until the pods reach all the addresses, or none of them if answered is false.
func (w *policyFixture) waitForReachability(what string, pods []corev1.Pod, answered bool, addrs []string) {
	w.t.Helper()
	want := map[bool]int{true: len(addrs)}[answered]
	w.execUntilSuccess(what, pods, fmt.Sprintf(`by=$( %s); echo "answered by: $by" >&2; test $(echo "$by" | wc -w) = %d`, probeScript("3", addrs), want))
}

func (w *policyFixture) restrictIngress() {
	w.t.Helper()
	manifest(w.t, w.ns, denyAll+allowClients)
	w.waitForReachability("allowed clients connect", w.allowedClients, true, w.targetAddresses)
	w.waitForReachability("other clients are denied", w.deniedClients, false, w.targetAddresses)
}

// wantWhyConnectionOutput checks what `noded why connection` prints for the denied client and the server on host 1.
func (w *policyFixture) wantWhyConnectionOutput(want ...string) {
	w.t.Helper()
	out, _ := tryIn(1, fmt.Sprintf("noded why connection %s/%s %[1]s/%[3]s:8080 || echo status $?", w.ns, w.deniedClients[0].Name, w.web[0].Name))
	if slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(out, s) }) {
		w.t.Errorf("noded does not say %q:\n%s", want, out)
	}
}

// applyFillerPolicies applies n policies to the servers, whose ingress rules match no existing pod.
func (w *policyFixture) applyFillerPolicies(n int, label string) {
	policies := client(w.t, cluster.Addr(1)).NetworkingV1().NetworkPolicies(w.ns)
	errs := make([]error, 20) // one per writer; a single writer would wait for n sequential disk syncs
	change(w.t, "apply the filler policies", func() error {
		clear(errs)
		var wg sync.WaitGroup
		for k := range errs {
			wg.Go(func() {
				for i := k; i < n && errs[k] == nil; i += len(errs) {
					name := fmt.Sprint("p", i)
					text := networkPolicy(name+", labels: {crowd: here}", "web", fmt.Sprintf("ingress: [{from: [{podSelector: {matchLabels: {%s: %s}}}]}]", label, name))
					_, errs[k] = policies.Patch(w.t.Context(), name, types.ApplyPatchType, []byte(text), metav1.PatchOptions{FieldManager: "e2e"})
				}
			})
		}
		wg.Wait()
		return errors.Join(errs...)
	})
}

// loopScript repeats a script until wantNoViolations stops it. Any output of the script counts as a policy violation.
func loopScript(script string) string {
	return "until [ -e /notes/end ]; do { " + script + "; } >>/notes/wrong; echo >>/notes/tries; sleep 0.2; done; touch /notes/ended"
}

func (w *policyFixture) startScriptLoopInPods(pods []corev1.Pod, script string) {
	w.execUntilSuccess("they begin", pods, "("+loopScript(script)+") >/dev/null 2>&1 &")
}

func (w *policyFixture) wantNoViolations(pods []corev1.Pod) {
	w.t.Helper()
	for i, out := range w.execUntilSuccess("they end", pods, "test -s /notes/tries && touch /notes/end && test -e /notes/ended && wc -l </notes/tries && cat /notes/wrong") {
		tries, wrong, _ := strings.Cut(strings.TrimSpace(out), "\n")
		if w.t.Logf("%s: %s tries", pods[i].Name, tries); wrong != "" {
			w.t.Errorf("pod %s saw connections that contradict the policies:\n%s", pods[i].Name, wrong)
		}
	}
}

// TestNetworkPolicy_DefaultDeny checks on every host that a default deny policy blocks the selected traffic and nothing
// else.
func TestNetworkPolicy_DefaultDeny(t *testing.T) {
	parallel(t)
	w := newPolicyFixture(t)
	w.waitForReachability("all clients connect without a policy", w.deniedClients, true, w.targetAddresses)
	manifest(t, w.ns, denyAll)
	w.waitForReachability("a default deny forbids", slices.Concat(w.allowedClients, w.deniedClients), false, w.targetAddresses)
	w.pods("web") // readiness probes still pass
	w.restrictIngress()
	w.wantWhyConnectionOutput("forbidden", "status 1", w.ns+"/deny")
	if out, _ := tryIn(1, "noded status || true"); !strings.Contains(out, "isolate") {
		t.Errorf("noded status says nothing of policies:\n%s", out)
	}
	manifest(t, w.ns, networkPolicy("mute", "friend", "policyTypes: [Ingress, Egress]"))
	w.waitForReachability("egress is denied", w.allowedClients, false, w.targetAddresses)
	w.execUntilSuccess("the node's DNS server still responds", w.allowedClients, "nslookup web."+w.ns+".svc.cluster.local | grep ^Name:")
	kubectl(t, "-n", w.ns, "delete", "networkpolicies", "--all")
	w.waitForReachability("all clients connect after the policies are deleted", w.deniedClients, true, w.targetAddresses)
}

// TestClusterNetworkPolicy_Tiers checks that the CRD is installed automatically, that the Admin tier is evaluated
// before NetworkPolicies, and the Baseline tier after them.
func TestClusterNetworkPolicy_Tiers(t *testing.T) {
	parallel(t)
	w := newPolicyFixture(t)
	tier := func(tier, rules string) {
		name := w.ns + "-" + strings.ToLower(tier)
		t.Cleanup(func() { kubectl(t, "delete", "clusternetworkpolicy", name, "--ignore-not-found") })
		manifest(t, w.ns, fmt.Sprintf("apiVersion: policy.networking.k8s.io/v1alpha2\nkind: ClusterNetworkPolicy\nmetadata: {name: %s}\n"+
			"spec: {tier: %s, priority: 5, subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: %s}}}, %s}", name, tier, w.ns, rules))
	}
	tier("Baseline", "ingress: [{action: Deny, from: [{namespaces: {}}]}]")
	w.waitForReachability("the baseline forbids", w.allowedClients, false, w.targetAddresses)
	manifest(t, w.ns, networkPolicy("open", "web", "ingress: [{}]"))
	w.waitForReachability("a NetworkPolicy overrides the Baseline tier", w.deniedClients, true, w.targetAddresses)

	var nodes []string // port 10250 responds to plain HTTP with an error, which proves that it is reachable
	for _, p := range w.web {
		nodes = append(nodes, net.JoinHostPort(p.Status.HostIP, "10250"))
	}
	w.waitForReachability("pods reach the nodes", w.allowedClients, true, nodes)
	tier("Admin", `ingress: [{action: Pass, from: [{pods: {podSelector: {matchLabels: {app: friend}}}}]},
  {name: others, action: Deny, from: [{namespaces: {}}], protocols: [{destinationNamedPort: http}]}],
  egress: [{action: Accept, to: [{domainNames: [example.test]}]}, {action: Deny, to: [{nodes: {}}]}]`)
	w.waitForReachability("the Admin tier overrides both, and also blocks the pod's own node", w.deniedClients, false, slices.Concat(w.targetAddresses, nodes))
	w.waitForReachability("the NetworkPolicy decides after a Pass rule", w.allowedClients, true, w.targetAddresses)
	w.wantWhyConnectionOutput("forbidden by ClusterNetworkPolicy "+w.ns+`-admin (tier Admin, priority 5), ingress rule 2 "others"`, "domainNames")
	eventually(t, time.Minute, "the policy says what is not enforced", func() error {
		out, err := tryKubectl("get", "clusternetworkpolicy", w.ns+"-admin")
		if err == nil && !strings.Contains(out, "egress rule 1 accepts nothing") {
			err = errors.New(out)
		}
		return err
	})
}

// TestNetworkPolicy_EnforcedFromFirstPacket checks that a pod whose egress is denied never gets a response, even right
// after it starts. This must hold when its policy is created together with it, and when its host boots after a power
// cut with 1000 policies. The server on that host must never respond to a denied client either.
func TestNetworkPolicy_EnforcedFromFirstPacket(t *testing.T) {
	enter(t, stageBeforeRestart)
	w := newPolicyFixture(t)
	w.restrictIngress()
	w.applyFillerPolicies(1000, "role")
	first := serverAddresses(w.web[0])
	manifest(t, w.ns, denyEgress+daemonSetManifest("prisoner", shellContainer("echo >>/notes/starts; "+loopScript(probeScript("0.2", first))+"; sleep 100000")))
	isolated := w.pods("prisoner")
	w.startScriptLoopInPods(w.deniedClients[:1], probeScript("0.2", []string{"web"}))
	w.execUntilSuccess("the prisoners try", isolated, "test -s /notes/tries")
	enter(t, stagePowerCut)
	whole(t)
	w.execUntilSuccess("the prisoner is back", isolated[faultHost-1:faultHost], "test $(wc -l </notes/starts) -gt 1")
	var back corev1.Pod
	eventually(t, 2*time.Minute, "the server is back", func() error {
		if back = w.pods("web")[faultHost-1]; back.Status.ContainerStatuses[0].RestartCount == 0 {
			return errors.New("the pod's status predates the power cut")
		}
		return nil
	})
	w.waitForReachability("allowed clients connect", w.allowedClients, true, serverAddresses(back))
	w.waitForReachability("other clients are denied", w.deniedClients, false, serverAddresses(back))
	w.wantNoViolations(append(isolated, w.deniedClients[0]))
	kubectl(t, "-n", w.ns, "delete", "networkpolicy", "prison")
	w.waitForReachability("the isolated pods connect once their policy is deleted", isolated, true, first)
}

// TestNetworkPolicy_Churn creates, changes and deletes 300 policies and restarts every noded. No denied connection may
// succeed and no allowed connection may fail.
func TestNetworkPolicy_Churn(t *testing.T) {
	whole(t)
	w := newPolicyFixture(t)
	w.restrictIngress()
	first := serverAddresses(w.web[0])
	w.startScriptLoopInPods(w.allowedClients, fmt.Sprintf("test $( %s | wc -l) = %d || date", probeScript("5", first), len(first)))
	w.startScriptLoopInPods(w.deniedClients, probeScript("0.2", first))
	w.applyFillerPolicies(300, "role")
	for i := 1; i <= hosts; i++ {
		in(t, i, "systemctl restart noded")
	}
	w.applyFillerPolicies(300, "other")
	kubectl(t, "-n", w.ns, "delete", "networkpolicies", "-l", "crowd", "--wait=false")
	w.wantNoViolations(slices.Concat(w.allowedClients, w.deniedClients))
}
