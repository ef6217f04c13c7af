package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// source returns an object as YAML. kind has the form "APIVERSION KIND", and further metadata may follow the name.
func source(kind, name, rest string) string {
	version, kind, _ := strings.Cut(kind, " ")
	return fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s}, %s}", version, kind, name, rest)
}

func database(replicas int, whenScaled string) string {
	return source("apps/v1 StatefulSet", "db", fmt.Sprintf("spec: {replicas: %d, persistentVolumeClaimRetentionPolicy: {whenScaled: %s}, volumeClaimTemplates: [{metadata: {name: data}}]}", replicas, whenScaled))
}

func databaseAutoscaler(minimum, maximum int) string {
	return source("autoscaling/v2 HorizontalPodAutoscaler", "hpa", fmt.Sprintf("spec: {minReplicas: %d, maxReplicas: %d, scaleTargetRef: {kind: StatefulSet, name: db}}", minimum, maximum))
}

func planFor(t *testing.T, saved, live *State) *Plan {
	t.Helper()
	plan, err := NewPlan(saved, live, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func wantStep(t *testing.T, plan *Plan, actionAndName, warning string) {
	t.Helper()
	if !slices.ContainsFunc(plan.Steps, func(s *Step) bool {
		return string(s.Action)+" "+s.Name == actionAndName && strings.Contains(s.Warning, warning) && (warning != "" || s.Warning == "")
	}) {
		var out strings.Builder
		plan.PrintPreview(&out)
		t.Errorf("got\n%swant %q with the warning %q", &out, actionAndName, warning)
	}
}

func wantOrder(t *testing.T, plan *Plan, want ...string) {
	t.Helper()
	var got []string
	for _, s := range plan.Steps {
		got = append(got, s.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the order %q, want %q", got, want)
	}
}

func TestNewPlan_ShowsOrPreventsSideEffects(t *testing.T) {
	type list = []string
	const selector, rbac = "spec: {selector: {matchLabels: {app: web}}}", "rbac.authorization.k8s.io/v1 "
	hpa := databaseAutoscaler
	pod := func(name string) string {
		return source("v1 Pod", name+", labels: {app: web}", "status: {podIPs: [{ip: 192.0.2.1}]}")
	}
	cron := func(spec string) string { return source("batch/v1 CronJob", "cron, uid: c", "spec: {"+spec+"}") }
	budget := func(name string) string { return source("policy/v1 PodDisruptionBudget", name, selector) }
	account := func(uid string) string { return source("v1 ServiceAccount", "robot, uid: "+uid, "") }
	token := func(labels string) string {
		return source("v1 Secret", "token, annotations: {kubernetes.io/service-account.name: robot}, labels: {"+labels+"}", "type: kubernetes.io/service-account-token")
	}
	helm := func(revision, status string) string {
		return source("v1 Secret", "v"+revision+", labels: {owner: helm, name: app, version: '"+revision+"', status: "+status+"}", "type: helm.sh/release.v1")
	}
	quota := func(hard, used string) string {
		return source("v1 ResourceQuota", "quota", "spec: {hard: {pods: '"+hard+"'}}, status: {used: {pods: '"+used+"'}}")
	}
	binding := func(kind string) string {
		return source(rbac+"RoleBinding", "admins", "subjects: [{kind: "+kind+", name: eve}]")
	}
	replicaSet, limits := source("apps/v1 ReplicaSet", "web, labels: {app: web}", selector), source("v1 LimitRange", "limits", "spec: {}")
	endpoints := source("v1 Endpoints", "manual", "subsets: [{addresses: [{ip: 192.0.2.1, targetRef: {kind: Pod, name: p}}]}]")
	finishedJob := source("batch/v1 Job", "j, ownerReferences: [{uid: c, controller: true}]", `status: {conditions: [{type: Complete, status: "True"}]}`)
	newNamespace := source("v1 Namespace", "shop, uid: new", "")
	for name, c := range map[string]struct {
		saved, live   list
		step, warning string
	}{
		"HPA with a lower maximum": {list{database(2, "Delete"), hpa(1, 2)}, list{database(5, "Delete"), hpa(1, 5)}, "keep hpa", "delete PVCs"},
		"HPA with a lower minimum": {list{hpa(1, 5)}, list{database(5, "Delete"), hpa(5, 5)}, "keep hpa", "delete PVCs"},
		"HPA that was deleted":     {list{hpa(1, 2)}, list{database(5, "Delete")}, "skip hpa", "delete PVCs"},
		"HPA that leaves room":     {list{hpa(1, 6)}, list{database(5, "Delete"), hpa(1, 9)}, "revert hpa", ""},
		"HPA with retained PVCs":   {list{hpa(1, 2)}, list{database(5, "Retain"), hpa(1, 5)}, "revert hpa", "from 5 to at most 2"},
		"HPA with its StatefulSet": {list{database(2, "Delete"), hpa(1, 2)}, nil, "create hpa", ""},
		"HPA that is newer":        {list{database(5, "Delete")}, list{hpa(1, 2)}, "skip db", "delete PVCs"},
		"custom autoscaler":        {list{source("keda.sh/v1alpha1 ScaledObject", "keda", "spec: {scaleTargetRef: {name: db}}")}, list{database(5, "Delete")}, "skip keda", "delete PVCs"},
		"retention policy":         {list{database(2, "Delete"), hpa(1, 2)}, list{database(5, "Retain"), hpa(1, 5)}, "keep db", "keeps whenScaled: Retain"},
		"PVC that is left out":     {list{database(1, "Retain"), source("v1 PersistentVolumeClaim", "data-db-0, "+deleting, "")}, nil, "create db", "empty volume"},

		"adopts a newer pod":   {list{replicaSet}, list{pod("web-debug")}, "skip web", "would adopt pod/web-debug"},
		"adopts its own pod":   {list{replicaSet}, list{pod("web-x, generateName: web-")}, "create web", "left behind"},
		"adopts a ReplicaSet":  {list{source("apps/v1 Deployment", "front", selector)}, list{replicaSet}, "skip front", "would adopt"},
		"pod would be adopted": {list{pod("p")}, list{source("v1 ReplicationController", "rc", "spec: {selector: {app: web}}")}, "skip p", "would adopt it"},
		"pod is not a member":  {list{pod("p")}, list{source("apps/v1 StatefulSet", "db", selector)}, "create p", ""},

		"suspended CronJob":  {list{cron("suspend: false")}, list{cron("suspend: true")}, "keep cron", "missed run"},
		"other schedule":     {list{cron("schedule: '@hourly'")}, list{cron("schedule: '@daily'")}, "revert cron", "at once"},
		"shorter history":    {list{cron("successfulJobsHistoryLimit: 0")}, list{cron("successfulJobsHistoryLimit: 3"), finishedJob}, "keep cron", "delete Jobs"},
		"sufficient history": {list{cron("successfulJobsHistoryLimit: 1")}, list{cron("successfulJobsHistoryLimit: 3"), finishedJob}, "revert cron", ""},
		"queued Job":         {list{source("batch/v1 Job", "j, labels: {kueue.x-k8s.io/queue-name: q}", "spec: {}")}, nil, "skip j", "resume it"},

		"Pod Security":               {nil, list{source("v1 Namespace", "shop, labels: {pod-security.kubernetes.io/enforce: restricted}", "")}, "keep shop", "keeps the stricter"},
		"weaker Pod Security":        {nil, list{source("v1 Namespace", "shop, labels: {pod-security.kubernetes.io/enforce: privileged}", "")}, "revert shop", "from privileged"},
		"revoked binding":            {list{binding("ServiceAccount")}, nil, "skip admins", "ServiceAccount eve"},
		"user in a new namespace":    {list{binding("User")}, list{newNamespace}, "create admins", "User eve"},
		"account in a new namespace": {list{binding("ServiceAccount")}, list{newNamespace}, "create admins", ""},
		"narrowed Role":              {list{source(rbac+"Role", "r", "rules: [{verbs: ['*']}]")}, list{source(rbac+"Role", "r", "rules: [{verbs: [get]}]")}, "revert r", "revoked"},
		"revoked account":            {list{account("a")}, nil, "create robot", "revoked"},
		"revoked token":              {list{account("a"), token("")}, list{account("a")}, "skip token", "revoked"},
		"token of a new account":     {list{account("a"), token("")}, list{account("b")}, "create token", ""},
		"invalidated token":          {list{token("")}, list{token("kubernetes.io/legacy-token-invalid-since: x")}, "keep token", ""},
		"deleted NetworkPolicy":      {list{source("networking.k8s.io/v1 NetworkPolicy", "allow", "spec: {}")}, nil, "create allow", "old rules"},

		"old Helm revision":    {list{helm("9", "deployed")}, list{helm("9", "superseded"), helm("10", "deployed")}, "keep v9", ""},
		"new Helm revision":    {list{helm("9", "deployed")}, list{helm("9", "deployed"), helm("10", "failed")}, "keep v10", "helm rollback app 9 --namespace shop"},
		"pruned Helm revision": {list{helm("1", "deployed")}, list{helm("12", "deployed")}, "keep v12", "helm upgrade app"},
		"deleted Helm release": {list{helm("1", "deployed")}, nil, "create v1", ""},

		"quota below the usage": {list{quota("2", "1")}, list{quota("9", "5")}, "revert quota", "below the usage of 5"},
		"quota above the usage": {list{quota("6", "1")}, list{quota("9", "5"), pod("p")}, "revert quota", ""},
		"deleted quota":         {list{quota("2", "1")}, list{pod("p")}, "create quota", "may be rejected"},
		"deleted LimitRange":    {list{limits}, list{pod("p")}, "create limits", "be rejected"},
		"newer LimitRange":      {list{statefulSet}, list{limits}, "keep limits", "newer than"},
		"second budget":         {list{budget("old")}, list{budget("new"), pod("p")}, "skip old", "blocks every drain"},
		"stale endpoint":        {list{endpoints}, nil, "skip manual", "another pod"},
		"current endpoint":      {list{endpoints}, list{pod("p")}, "create manual", ""},
		"allocated devices":     {list{source("resource.k8s.io/v1 ResourceClaim", "gpu", "status: {allocation: {}}")}, nil, "create gpu", "may get others"},
		"group snapshot":        {list{source("groupsnapshot.storage.k8s.io/v1 VolumeGroupSnapshot", "g", "")}, nil, "skip g", "old data"},
	} {
		t.Run(name, func(t *testing.T) {
			wantStep(t, planFor(t, stateOf(t, append(list{shop}, c.saved...)...), stateOf(t, append(list{shop}, c.live...)...)), c.step, c.warning)
		})
	}
}

func TestNewPlan_OrdersPoliciesFirstAndOmitsLocks(t *testing.T) {
	saved := stateOf(t, shop, statefulSet, source("networking.k8s.io/v1 Ingress", "site", ""),
		source("crd.projectcalico.org/v1 NetworkPolicy", "calico", ""), source("cilium.io/v2 CiliumNetworkPolicy", "cilium", ""),
		source("v1 ConfigMap", "lock, annotations: {leader: db-0, renewTime: then}", ""), source("coordination.k8s.io/v1 Lease", "lease", ""))
	wantOrder(t, planFor(t, saved, stateOf(t, shop)), "cilium", "calico", "db", "site")
}

func TestNewPlan_PVCGetsItsVolumeFirstAndNoDefaultClass(t *testing.T) {
	saved := stateOf(t, shop, boundClaim, source("v1 PersistentVolumeClaim", "cache", "spec: {}"))
	plan := planFor(t, saved, stateOf(t, shop, source("v1 PersistentVolume", "pv1", "spec: {volumeAttributesClassName: fast}")))
	wantOrder(t, plan, "data", "cache")
	if got := section(plan.Steps[0].toCreate, "spec"); got["storageClassName"] != "" || got["volumeAttributesClassName"] != "fast" {
		t.Errorf("got %v, want the classes of the volume", got)
	}
}
