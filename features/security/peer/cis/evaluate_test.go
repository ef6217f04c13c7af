package cis

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
)

// compliantCluster has the hosts a and b, each of which is a peer and a node.
func compliantCluster() *clusterState {
	ok, now := verification{OK: true}, time.Now()
	api := httpsProbe{Anonymous: 401, Untrusted: 401, Unprivileged: 403, StrongCiphers: ok}
	port := mutualTLSProbe{ServingCertificate: ok, RequiresClientCert: ok, RefusesClusterCA: ok}
	valid := evidence.Validity{NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}
	private := func() []evidence.File { return []evidence.File{{Path: "file", Mode: 0o600}} }
	c := &clusterState{}
	for _, name := range []string{"a", "b"} {
		c.peers = append(c.peers, host[PeerState]{name: name, state: &PeerState{
			UID: 99, GID: 99, DataDirs: []evidence.File{{Mode: 0o700, UID: 99, GID: 99}}, KubeconfigFiles: private(), AuditLogFiles: private(),
			PKIFiles: []evidence.File{{Path: "ca.crt", Mode: 0o644}, {Path: "authorities.json", Mode: 0o600, UID: 99}},
			Options: evidence.APIServer{
				Authorizers: []string{"Node", "RBAC"}, AdmissionPlugins: []string{"ServiceAccount", "NamespaceLifecycle", "NodeRestriction"},
				AuditLog: "audit.log", AuditMaxAgeDays: 30, AuditMaxBackups: 10, AuditMaxSizeMB: 100, AuditLevels: map[string]string{"get secrets in kube-system": "Metadata"},
				RequestTimeout: time.Minute, ServiceAccountLookup: true, TokenPublicKeys: [][]byte{{1}}, SecretProvider: "kms",
			},
			API: api, Etcd: port, Raft: port, ProfilingStatus: 404, ServingPublicKey: []byte{2},
			KubeletClient: ok, KubeletCA: ok, TokenSigningKey: ok, PublishedCA: ok, ControllerIdentities: ok,
			StoredSecrets: map[string]int{"kms": 1},
			PodAdmission:  []podAdmission{{Namespace: "default", Level: levelBaseline}, {Namespace: "kube-system", Level: levelPrivileged, Exempt: true}},
		}})
		c.nodes = append(c.nodes, host[nodeState]{name: name, state: &nodeState{name: name, observedAt: now, api: api, servingCertificate: valid, Node: evidence.Node{
			Hostname: name, UnitFiles: private(), ConfigFiles: private(), CredentialFiles: private(), CAFiles: private(), CNIFiles: private(),
			ProxyStatusPort: 10249, ClientCertificate: valid, PodPidsLimit: 4096, SeccompDefault: true, EnforcesNetworkPolicies: true,
		}}})
	}
	c.peers[1].state.LeaderTasks = []peer.DutyStatus{{Name: "controller/csr", Healthy: true}, {Name: "controller/podgc", Healthy: true}}
	return c
}

func controlIDs(c *clusterState, matches func(securityapi.AuditControl) bool) string {
	var ids []string
	for _, control := range evaluate(c, time.Now()).Controls {
		if matches(control) {
			ids = append(ids, control.ID)
		}
	}
	return strings.Join(ids, " ")
}

func failed(c securityapi.AuditControl) bool { return c.Status == securityapi.AuditFail }

func mentions(text string) func(securityapi.AuditControl) bool {
	return func(c securityapi.AuditControl) bool {
		return strings.Contains(fmt.Sprint(c.Findings[0].Evidence), text)
	}
}

func TestEvaluate_ExplainsEveryControl(t *testing.T) {
	var want []string
	for _, section := range []struct {
		id    string
		count int
	}{{"1.1", 21}, {"1.2", 30}, {"1.3", 7}, {"1.4", 2}, {"2", 7}, {"3.1", 3}, {"3.2", 2}, {"4.1", 10}, {"4.2", 14}, {"4.3", 1},
		{"5.1", 13}, {"5.2", 12}, {"5.3", 2}, {"5.4", 2}, {"5.5", 1}, {"5.6", 4}} {
		for n := range section.count {
			want = append(want, fmt.Sprintf("%s.%d", section.id, n+1))
		}
	}
	empty := &clusterState{peers: []host[PeerState]{{state: &PeerState{}}}, nodes: []host[nodeState]{{state: &nodeState{}}}}
	got := controlIDs(empty, func(c securityapi.AuditControl) bool {
		return c.Title != "" && c.Reason != "" && (c.Fix != "") == (failed(c) || c.Status == securityapi.AuditManual)
	})
	if got != strings.Join(want, " ") {
		t.Errorf("got %s, want %v", got, want)
	}
}

func TestEvaluate_FaultOnOneHost(t *testing.T) {
	var p *PeerState
	var n *nodeState
	public := func(port uint16) []netip.AddrPort {
		return []netip.AddrPort{netip.AddrPortFrom(netip.IPv6Unspecified(), port)}
	}
	for want, fault := range map[string]func(){
		"":                   func() { p.Etcd = mutualTLSProbe{Disabled: true} },
		"1.1.9":              func() { n.CNIFiles[0].Mode = 0o444 },
		"1.1.11":             func() { p.DataDirs[0].Mode = 0o750 },
		"1.1.12":             func() { p.DataDirs[0].UID = 0 },
		"1.1.13 1.1.14":      func() { p.KubeconfigFiles[0] = evidence.File{Error: "permission denied"} },
		"1.1.19":             func() { p.PKIFiles[0].UID = 1000 },
		"1.1.20":             func() { p.PKIFiles[0].Mode = 0o664 },
		"1.1.21":             func() { p.PKIFiles[1].Mode = 0o644 },
		"1.2.1":              func() { p.API.Anonymous = 403 },
		"1.2.6":              func() { p.API.Unprivileged = 404 },
		"1.2.7":              func() { p.Options.Authorizers = []string{"RBAC"} },
		"1.2.10 1.2.12":      func() { p.Options.AdmissionPlugins[0] = "AlwaysAdmit" },
		"1.2.15 1.3.2 1.4.1": func() { p.ProfilingStatus = 200 },
		"1.2.16":             func() { p.AuditLogFiles = evidence.Stat("/dev/null") },
		"1.2.17":             func() { p.Options.AuditMaxAgeDays = 29 },
		"1.2.22":             func() { p.ServingPublicKey = []byte{1} },
		"1.2.25":             func() { p.API.Untrusted = 403 },
		"1.2.27":             func() { p.StoredSecrets[evidence.Unencrypted] = 1 },
		"1.2.27 1.2.28":      func() { p.Options.SecretProvider = evidence.Unencrypted },
		"1.2.30":             func() { p.Options.ExtendTokenExpiration = true },
		"1.3.3":              func() { p.ControllerIdentities.OK = false },
		"1.3.6":              func() { p.LeaderTasks[0].Healthy = false },
		"1.3.7 1.4.2":        func() { p.OtherListeners = public(10257) },
		"2.2":                func() { p.Etcd.RequiresClientCert.OK = false },
		"2.7":                func() { p.Raft.RefusesClusterCA.OK = false },
		"3.2.1 3.2.2":        func() { p.Options.AuditLevels["get secrets in kube-system"] = "None" },
		"3.2.2":              func() { p.Options.AuditLevels["get secrets in kube-system"] = "RequestResponse" },
		"4.1.1":              func() { n.UnitFiles[0].Mode = 0o644 },
		"4.1.10":             func() { n.ConfigFiles[0].GID = 4 },
		"4.2.2":              func() { n.api.Unprivileged = 200 },
		"4.2.4":              func() { n.Listeners = public(10255) },
		"4.2.10":             func() { n.ClientCertificate.NotAfter = n.observedAt.Add(time.Minute) },
		"4.2.13":             func() { n.PodPidsLimit = 0 },
		"4.3.1":              func() { n.Listeners = public(10249) },
		"5.2.1":              func() { p.PodAdmission[0].Level = levelPrivileged },
		"5.3.1":              func() { n.NetworkPolicyProblem = "no rules" },
	} {
		c := compliantCluster()
		p, n = c.peers[1].state, c.nodes[1].state
		fault()
		if got := controlIDs(c, failed); got != want {
			t.Errorf("got the failures %q, want %q", got, want)
		}
	}
}

func TestEvaluate_UnreachableHostFailsItsControls(t *testing.T) {
	c := compliantCluster()
	want := controlIDs(c, func(c securityapi.AuditControl) bool { return len(c.Findings[0].Hosts) > 0 })
	c.peers[0], c.nodes[0] = host[PeerState]{name: "a", err: errors.New("down")}, host[nodeState]{name: "a", err: errors.New("down")}
	got := controlIDs(c, func(c securityapi.AuditControl) bool {
		return failed(c) && slices.Equal(c.Findings[0].Hosts, []string{"a"})
	})
	if got != want || evaluate(c, time.Now()).Summary.AutomatedFail == 0 {
		t.Errorf("got the failures %s, want %s", got, want)
	}
}

func TestEvaluate_ListsSubjectsByPermission(t *testing.T) {
	for _, tc := range []struct{ verb, resource, namespace, want string }{
		{"list", "secrets", "shop", "5.1.2"},
		{"get", "pods", "", ""},
		{"get", "*/proxy", "", "5.1.3 5.1.10"},
		{"create", "*", "shop", "5.1.3 5.1.4 5.1.13"},
		{"create", "*", "", "5.1.3 5.1.4 5.1.9 5.1.10 5.1.13"},
		{"impersonate", "groups", "", "5.1.8"},
	} {
		c := compliantCluster()
		role := rbacv1.RoleRef{Kind: "ClusterRole", Name: "system:controller:job-controller"}
		subjects := []rbacv1.Subject{{Kind: "User", Name: "alice"}}
		c.clusterRoles = []*rbacv1.ClusterRole{{ObjectMeta: metav1.ObjectMeta{Name: role.Name},
			Rules: []rbacv1.PolicyRule{{Verbs: []string{tc.verb}, APIGroups: []string{""}, Resources: []string{tc.resource}}}}}
		if tc.namespace == "" {
			c.clusterRoleBindings = []*rbacv1.ClusterRoleBinding{{RoleRef: role, Subjects: subjects}}
		} else {
			c.roleBindings = []*rbacv1.RoleBinding{{ObjectMeta: metav1.ObjectMeta{Namespace: tc.namespace}, RoleRef: role, Subjects: subjects}}
		}
		if got := controlIDs(c, mentions("alice")); got != tc.want {
			t.Errorf("%+v: got alice in %q, want %q", tc, got, tc.want)
		}
	}
}

func TestEvaluate_OmitsOnlyDefaultControllerRoles(t *testing.T) {
	for _, tc := range []struct{ account, kind, verb, resource, want string }{
		{"job-controller", "ClusterRole", "create", "pods", ""},
		{"token-cleaner", "Role", "list", "secrets", ""},
		{"backup", "ClusterRole", "create", "pods", "5.1.4"},
		{"job-controller", "ClusterRole", "list", "secrets", "5.1.2"},
		{"token-cleaner", "ClusterRole", "list", "secrets", "5.1.2"},
	} {
		c := compliantCluster()
		meta := metav1.ObjectMeta{Name: "system:controller:" + tc.account}
		role := rbacv1.RoleRef{Kind: tc.kind, Name: meta.Name}
		rules := []rbacv1.PolicyRule{{Verbs: []string{tc.verb}, APIGroups: []string{""}, Resources: []string{tc.resource}}}
		subjects := []rbacv1.Subject{{Kind: "ServiceAccount", Namespace: "kube-system", Name: tc.account}}
		if tc.kind == "Role" {
			meta.Namespace = "kube-system"
			c.roles = []*rbacv1.Role{{ObjectMeta: meta, Rules: rules}}
			c.roleBindings = []*rbacv1.RoleBinding{{ObjectMeta: meta, RoleRef: role, Subjects: subjects}}
		} else {
			c.clusterRoles = []*rbacv1.ClusterRole{{ObjectMeta: meta, Rules: rules}}
			c.clusterRoleBindings = []*rbacv1.ClusterRoleBinding{{ObjectMeta: meta, RoleRef: role, Subjects: subjects}}
		}
		if got := controlIDs(c, mentions("kube-system/"+tc.account)); got != tc.want {
			t.Errorf("%+v: got the ServiceAccount in %q, want %q", tc, got, tc.want)
		}
	}
}

func TestEvaluate_ListsPods(t *testing.T) {
	c := compliantCluster()
	c.pods = podtable.FromPods([]*corev1.Pod{
		{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "lax"}, Spec: corev1.PodSpec{
			InitContainers: []corev1.Container{{EnvFrom: []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{}}}}},
		}},
		{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "strict"}, Spec: corev1.PodSpec{
			SecurityContext: &corev1.PodSecurityContext{SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}},
			Containers:      []corev1.Container{{SecurityContext: &corev1.SecurityContext{RunAsNonRoot: new(true)}}},
		}},
	})
	for pod, want := range map[string]string{"default/lax": "5.4.1 5.6.2 5.6.3 5.6.4", "shop/strict": ""} {
		if got := controlIDs(c, mentions(pod)); got != want {
			t.Errorf("%s: got %q, want %q", pod, got, want)
		}
	}
}

func TestEvaluate_DecodesEachPodOnce(t *testing.T) {
	c, table := compliantCluster(), new(podtabletest.Table)
	large := &corev1.Pod{Status: corev1.PodStatus{Message: strings.Repeat("x", 1<<20)}} // The table cannot cache three of these.
	c.pods = []*podtable.Row{table.Row(large), table.Row(large), table.Row(large)}
	evaluate(c, time.Now())
	if got := table.Decoded.Load(); got != 3 {
		t.Errorf("decoded %d pods, want 3", got)
	}
}

func TestPodsWithTokens_TokenSecret(t *testing.T) {
	volume := corev1.Volume{VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "token"}}}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}, Spec: corev1.PodSpec{Volumes: []corev1.Volume{volume}}}
	for secret, want := range map[string]securityapi.AuditStatus{"shop/token": securityapi.AuditManual, "other/token": securityapi.AuditPass} {
		if got := podsWithTokens(&clusterState{pods: []*podtable.Row{podtable.FromPod(pod)}, tokenSecrets: []string{secret}}).Status; got != want {
			t.Errorf("with a token in %s: got %s, want %s", secret, got, want)
		}
	}
}

func TestEvaluate_ConfigurationOfAPeer(t *testing.T) {
	const modes, owners = "1.1.1 1.1.3 1.1.5 1.1.7", "1.1.2 1.1.4 1.1.6 1.1.8"
	for name, test := range map[string]struct {
		unit, config evidence.File
		anonymous    []string
		want         string
	}{
		"as documented":           {unit: evidence.File{Mode: 0o644}, config: evidence.File{Mode: 0o600, UID: 99}, anonymous: []string{"/livez", "/readyz/etcd"}},
		"writable unit":           {unit: evidence.File{Mode: 0o664}, want: modes},
		"writable configuration":  {config: evidence.File{Mode: 0o646}, want: modes},
		"unit of controld's user": {unit: evidence.File{UID: 99}, want: owners},
		"configuration of a user": {config: evidence.File{UID: 1000}, want: owners},
		"anonymous metrics":       {anonymous: []string{"/livez", "/metrics"}, want: "1.2.1"},
	} {
		c := compliantCluster()
		p := c.peers[1].state
		p.UnitFiles, p.ConfigFiles, p.Options.AnonymousPaths = []evidence.File{test.unit}, []evidence.File{test.config}, test.anonymous
		if got := controlIDs(c, failed); got != test.want {
			t.Errorf("%s: got the failures %q, want %q", name, got, test.want)
		}
	}
}
