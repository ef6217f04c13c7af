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

// onEveryHost is a DaemonSet of one container, whose /notes outlive the host's power.
func onEveryHost(app, container string) string {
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

func shellOf(script string) string {
	return fmt.Sprintf(`image: "tripod.local/client:1", command: [sh, -c, %q]`, script)
}

// networkPolicy is a NetworkPolicy for the pods of an app.
func networkPolicy(name, app, spec string) string {
	return fmt.Sprintf("---\napiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: %s}\nspec: {podSelector: {matchLabels: {app: %s}}, %s}\n", name, app, spec)
}

var (
	denyAll      = networkPolicy("deny", "web", "policyTypes: [Ingress]")
	allowFriends = networkPolicy("friends", "web", "ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [friend, prisoner]}]}}], ports: [{port: http}]}]")
	prison       = networkPolicy("prison", "prisoner", "policyTypes: [Egress]")
)

// guarded is, on every host, a web server that its node probes, and a friend and a stranger of it.
var guarded = onEveryHost("web", `image: "tripod.local/web:1", ports: [{name: http, containerPort: 8080}], readinessProbe: {httpGet: {port: http}, periodSeconds: 1}`) +
	onEveryHost("friend", shellOf("sleep 100000")) + onEveryHost("stranger", shellOf("sleep 100000")) + `---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
`

// town is a namespace with a web server, a friend and a stranger of it on every host.
type town struct {
	t                       *testing.T
	ns                      string
	web, friends, strangers []corev1.Pod // by host
	servers                 []string     // all addresses of all of them, and their Service by its name
}

func newTown(t *testing.T) *town {
	w := &town{t: t, ns: namespace(t), servers: []string{"web"}}
	manifest(t, w.ns, guarded)
	w.web, w.friends, w.strangers = w.pods("web"), w.pods("friend"), w.pods("stranger")
	for _, p := range w.web {
		w.servers = append(w.servers, servedAt(p)...)
	}
	return w
}

func (w *town) pods(app string) []corev1.Pod {
	return slices.SortedFunc(slices.Values(waitReady(w.t, w.ns, "app="+app, hosts)), func(a, b corev1.Pod) int { return strings.Compare(a.Spec.NodeName, b.Spec.NodeName) })
}

func servedAt(p corev1.Pod) (out []string) {
	for _, ip := range p.Status.PodIPs {
		out = append(out, net.JoinHostPort(ip.IP, "8080"))
	}
	return out
}

// until runs a script in all these pods at once, until it succeeds in all, and returns what each printed.
func (w *town) until(what string, pods []corev1.Pod, script string) []string {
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

// asking is a script that asks all these addresses at once, and prints those that answer.
func asking(seconds string, addrs []string) string {
	return "(set -f; for a in " + strings.Join(addrs, " ") + "; do (curl -gs -o /dev/null --max-time " + seconds + " http://$a && echo $a) & done; wait)"
}

// expect waits until all of these addresses answer the pods, or none.
func (w *town) expect(what string, pods []corev1.Pod, answered bool, addrs []string) {
	w.t.Helper()
	want := map[bool]int{true: len(addrs)}[answered]
	w.until(what, pods, fmt.Sprintf(`by=$( %s); echo "answered by: $by" >&2; test $(echo "$by" | wc -w) = %d`, asking("3", addrs), want))
}

func (w *town) onlyFriends() {
	w.t.Helper()
	manifest(w.t, w.ns, denyAll+allowFriends)
	w.expect("friends may", w.friends, true, w.servers)
	w.expect("strangers may not", w.strangers, false, w.servers)
}

// why asks the first host about its stranger and its server.
func (w *town) why(want ...string) {
	w.t.Helper()
	out, _ := tryIn(1, fmt.Sprintf("noded why connection %s/%s %[1]s/%[3]s:8080 || echo status $?", w.ns, w.strangers[0].Name, w.web[0].Name))
	if slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(out, s) }) {
		w.t.Errorf("noded does not say %q:\n%s", want, out)
	}
}

// crowd gives the servers n policies that allow nobody who is there.
func (w *town) crowd(n int, label string) {
	policies := client(w.t, cluster.Addr(1)).NetworkingV1().NetworkPolicies(w.ns)
	errs := make([]error, 20) // of as many writers: one alone waits for the disks n times
	change(w.t, "the crowd of policies", func() error {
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

// trying is a script that does something again and again until verdict. What that prints must not have been.
func trying(script string) string {
	return "until [ -e /notes/end ]; do { " + script + "; } >>/notes/wrong; echo >>/notes/tries; sleep 0.2; done; touch /notes/ended"
}

func (w *town) try(pods []corev1.Pod, script string) {
	w.until("they begin", pods, "("+trying(script)+") >/dev/null 2>&1 &")
}

func (w *town) verdict(pods []corev1.Pod) {
	w.t.Helper()
	for i, out := range w.until("they end", pods, "test -s /notes/tries && touch /notes/end && test -e /notes/ended && wc -l </notes/tries && cat /notes/wrong") {
		tries, wrong, _ := strings.Cut(strings.TrimSpace(out), "\n")
		if w.t.Logf("%s: %s tries", pods[i].Name, tries); wrong != "" {
			w.t.Errorf("%s was answered, or not, against the policies:\n%s", pods[i].Name, wrong)
		}
	}
}

// TestDefaultDeny: it cuts what it should and nothing else, on every host.
func TestDefaultDeny(t *testing.T) {
	parallel(t)
	w := newTown(t)
	w.expect("without a policy all may", w.strangers, true, w.servers)
	manifest(t, w.ns, denyAll)
	w.expect("a default deny forbids", slices.Concat(w.friends, w.strangers), false, w.servers)
	w.pods("web") // the nodes probe them all the same
	w.onlyFriends()
	w.why("forbidden", "status 1", w.ns+"/deny")
	if out, _ := tryIn(1, "noded status || true"); !strings.Contains(out, "isolate") {
		t.Errorf("noded status says nothing of policies:\n%s", out)
	}
	manifest(t, w.ns, networkPolicy("mute", "friend", "policyTypes: [Ingress, Egress]"))
	w.expect("nobody may ask", w.friends, false, w.servers)
	w.until("names are answered still, by the node itself", w.friends, "nslookup web."+w.ns+".svc.cluster.local | grep ^Name:")
	kubectl(t, "-n", w.ns, "delete", "networkpolicies", "--all")
	w.expect("without a policy all may again", w.strangers, true, w.servers)
}

// TestClusterNetworkPolicies: the cluster has the kind by itself; its tiers are before and behind NetworkPolicies.
func TestClusterNetworkPolicies(t *testing.T) {
	parallel(t)
	w := newTown(t)
	tier := func(tier, rules string) {
		name := w.ns + "-" + strings.ToLower(tier)
		t.Cleanup(func() { kubectl(t, "delete", "clusternetworkpolicy", name, "--ignore-not-found") })
		manifest(t, w.ns, fmt.Sprintf("apiVersion: policy.networking.k8s.io/v1alpha2\nkind: ClusterNetworkPolicy\nmetadata: {name: %s}\n"+
			"spec: {tier: %s, priority: 5, subject: {namespaces: {matchLabels: {kubernetes.io/metadata.name: %s}}}, %s}", name, tier, w.ns, rules))
	}
	tier("Baseline", "ingress: [{action: Deny, from: [{namespaces: {}}]}]")
	w.expect("the baseline forbids", w.friends, false, w.servers)
	manifest(t, w.ns, networkPolicy("open", "web", "ingress: [{}]"))
	w.expect("a NetworkPolicy is before it", w.strangers, true, w.servers)

	var nodes []string // their port answers plain HTTP with an error, which is an answer
	for _, p := range w.web {
		nodes = append(nodes, net.JoinHostPort(p.Status.HostIP, "10250"))
	}
	w.expect("pods reach the nodes", w.friends, true, nodes)
	tier("Admin", `ingress: [{action: Pass, from: [{pods: {podSelector: {matchLabels: {app: friend}}}}]},
  {name: others, action: Deny, from: [{namespaces: {}}], protocols: [{destinationNamedPort: http}]}],
  egress: [{action: Accept, to: [{domainNames: [example.test]}]}, {action: Deny, to: [{nodes: {}}]}]`)
	w.expect("the administrator is before both, and keeps pods from their own node too", w.strangers, false, slices.Concat(w.servers, nodes))
	w.expect("what is passed on is the NetworkPolicy's", w.friends, true, w.servers)
	w.why("forbidden by ClusterNetworkPolicy "+w.ns+`-admin (tier Admin, priority 5), ingress rule 2 "others"`, "domainNames")
	eventually(t, time.Minute, "the policy says what is not enforced", func() error {
		out, err := tryKubectl("get", "clusternetworkpolicy", w.ns+"-admin")
		if err == nil && !strings.Contains(out, "egress rule 1 accepts nothing") {
			err = errors.New(out)
		}
		return err
	})
}

// TestNoPacketBeforeItsPolicies: a pod that may ask nobody is never answered, not even in its first moment: neither while its
// networkPolicy is as new as itself, nor when its host comes back from a power cut with 1000 policies. Nor is a stranger by that
// host's server.
func TestNoPacketBeforeItsPolicies(t *testing.T) {
	enter(t, stageBeforeRestart)
	w := newTown(t)
	w.onlyFriends()
	w.crowd(1000, "role")
	first := servedAt(w.web[0])
	manifest(t, w.ns, prison+onEveryHost("prisoner", shellOf("echo >>/notes/starts; "+trying(asking("0.2", first))+"; sleep 100000")))
	prisoners := w.pods("prisoner")
	w.try(w.strangers[:1], asking("0.2", []string{"web"}))
	w.until("the prisoners try", prisoners, "test -s /notes/tries")
	enter(t, stagePowerCut)
	whole(t)
	w.until("the prisoner is back", prisoners[faultHost-1:faultHost], "test $(wc -l </notes/starts) -gt 1")
	var back corev1.Pod
	eventually(t, 2*time.Minute, "the server is back", func() error {
		if back = w.pods("web")[faultHost-1]; back.Status.ContainerStatuses[0].RestartCount == 0 {
			return errors.New("its status is that of before")
		}
		return nil
	})
	w.expect("friends may", w.friends, true, servedAt(back))
	w.expect("strangers may not", w.strangers, false, servedAt(back))
	w.verdict(append(prisoners, w.strangers[0]))
	kubectl(t, "-n", w.ns, "delete", "networkpolicy", "prison")
	w.expect("nothing but their policy held them", prisoners, true, first)
}

// TestPoliciesThatChange: while 300 policies come, change and go, and every noded starts anew, no forbidden connection is
// made and no allowed one is lost.
func TestPoliciesThatChange(t *testing.T) {
	whole(t)
	w := newTown(t)
	w.onlyFriends()
	first := servedAt(w.web[0])
	w.try(w.friends, fmt.Sprintf("test $( %s | wc -l) = %d || date", asking("5", first), len(first)))
	w.try(w.strangers, asking("0.2", first))
	w.crowd(300, "role")
	for i := 1; i <= hosts; i++ {
		in(t, i, "systemctl restart noded")
	}
	w.crowd(300, "other")
	kubectl(t, "-n", w.ns, "delete", "networkpolicies", "-l", "crowd", "--wait=false")
	w.verdict(slices.Concat(w.friends, w.strangers))
}
