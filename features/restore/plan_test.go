package restore

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const (
	shop          = `{apiVersion: v1, kind: Namespace, metadata: {name: shop}}`
	boundClaim    = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, uid: old}, spec: {volumeName: pv1}}`
	statefulSet   = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 1}}`
	deleting      = `deletionTimestamp: "2026-01-01T00:00:00Z"`
	autoscaler    = `{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: db}, spec: {scaleTargetRef: {kind: StatefulSet, name: db}}}`
	pinnedService = `{apiVersion: v1, kind: Service, metadata: {name: web, annotations: {network.tripod.dev/given: 192.0.2.7@default}}, spec: {loadBalancerIP: 192.0.2.7}}`
)

func volumeFor(claim, policy string) string {
	return `{apiVersion: v1, kind: PersistentVolume, metadata: {name: pv1}, spec: {persistentVolumeReclaimPolicy: ` + policy + `, claimRef: {namespace: shop, name: ` + claim + `, uid: old}}}`
}

func configMap(name, value string) string {
	return `{apiVersion: v1, kind: ConfigMap, metadata: {name: ` + name + `}, data: {key: ` + value + `}}`
}

// parseObject decodes YAML, and puts a namespaced object into the namespace shop.
func parseObject(t *testing.T, source string) *object {
	t.Helper()
	o := &object{}
	if err := yaml.Unmarshal([]byte(source), o); err != nil {
		t.Fatalf("%s: %v", source, err)
	}
	if o.GetKind() != kindNamespace && o.GetKind() != "PersistentVolume" {
		o.SetNamespace("shop")
	}
	return o
}

func stateOf(t *testing.T, sources ...string) *State {
	t.Helper()
	state := newState("shop")
	for _, source := range sources {
		o := parseObject(t, source)
		if o.GetKind() != "PersistentVolume" {
			state.objects[refOf(o)] = o
			continue
		}
		volume, err := asVolume(o)
		if err != nil {
			t.Fatal(err)
		}
		state.volumes[volume.Name] = volume
	}
	state.dropGenerated()
	return state
}

func TestNewPlan_DecidesForEachObject(t *testing.T) {
	scaled := func(replicas int) string {
		return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: %d, persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}}}`, replicas)
	}
	job := func(rest string) string {
		return `{apiVersion: batch/v1, kind: Job, metadata: {name: j}, ` + rest + `}`
	}
	for name, c := range map[string]struct {
		saved, live []string
		options     Options
		action      Action
		warning     string
		volume      string // that the PVC to create names
	}{
		"deleted":       {saved: []string{configMap("a", "x")}, action: Create},
		"changed":       {saved: []string{configMap("a", "x")}, live: []string{configMap("a", "z")}, action: Revert},
		"added":         {live: []string{configMap("a", "x")}, action: Keep},
		"only deleted":  {saved: []string{configMap("a", "x")}, live: []string{configMap("a", "z")}, options: Options{OnlyDeleted: true}, action: Keep},
		"excluded":      {saved: []string{statefulSet}, options: Options{Exclude: []string{"statefulset/db"}}, action: Skip},
		"deleting then": {saved: []string{configMap("a, "+deleting, "x")}, action: Skip},
		"finished Job":  {saved: []string{job(`status: {conditions: [{type: Complete, status: "True"}]}`)}, action: Skip},
		"suspended Job": {saved: []string{job(`spec: {suspend: false}`)}, live: []string{job(`spec: {suspend: true}`)}, action: Keep},
		"scaled up":     {saved: []string{scaled(1)}, live: []string{scaled(3)}, action: Keep, warning: "delete PVCs"},
		"scaled down":   {saved: []string{scaled(3)}, live: []string{scaled(1)}, action: Revert},
		"address moved": {saved: []string{pinnedService}, live: []string{strings.ReplaceAll(pinnedService, "192.0.2.7", "198.51.100.7")}, action: Keep, warning: "in no AddressPool"},
		"address gone":  {saved: []string{pinnedService}, action: Create, warning: "stays pending"},
		"autoscaled":    {saved: []string{scaled(3), autoscaler}, live: []string{scaled(1), autoscaler}, action: Keep},

		"volume released":    {saved: []string{boundClaim}, live: []string{volumeFor("data", "Retain")}, action: Create, volume: "pv1"},
		"volume bound later": {saved: []string{strings.Replace(boundClaim, "volumeName: pv1", "", 1)}, live: []string{volumeFor("data", "Retain")}, action: Create, volume: "pv1"},
		"volume reused":      {saved: []string{boundClaim}, live: []string{volumeFor("other", "Retain")}, action: Create, volume: "pv1", warning: "belongs to PVC shop/other"},
		"volume deleted":     {saved: []string{boundClaim, volumeFor("data", "Delete")}, action: Create, warning: "without the old data"},
		"volume forgotten":   {saved: []string{boundClaim, volumeFor("data", "Retain")}, action: Create, volume: "pv1", warning: "may still exist"},
		"volume replaced":    {saved: []string{boundClaim}, live: []string{strings.Replace(boundClaim, "pv1", "pv2", 1), volumeFor("data", "Retain")}, action: Keep, warning: "current volume to Retain"},
		"volume passed on":   {saved: []string{boundClaim}, live: []string{strings.Replace(boundClaim, "pv1", "pv2", 1), volumeFor("other", "Retain")}, action: Keep, warning: "belongs to PVC shop/other"},
	} {
		t.Run(name, func(t *testing.T) {
			plan, err := NewPlan(stateOf(t, append(c.saved, shop)...), stateOf(t, append(c.live, shop)...), c.options)
			if err != nil || len(plan.Steps) != 1 {
				t.Fatalf("got %+v, %v, want one step", plan, err)
			}
			step := plan.Steps[0]
			if step.Action != c.action || !strings.Contains(step.Warning, c.warning) || c.warning == "" && step.Warning != "" {
				t.Errorf("got %s with warning %q, want %s with %q", step.Action, step.Warning, c.action, c.warning)
			}
			if step.toCreate != nil && volumeName(step.toCreate) != c.volume {
				t.Errorf("got volume %q, want %q", volumeName(step.toCreate), c.volume)
			}
		})
	}
}

func TestNewPlan_RefusesWhatItCannotComplete(t *testing.T) {
	terminating := stateOf(t, strings.Replace(shop, "name: shop", "name: shop, "+deleting, 1))
	withoutCRD := stateOf(t)
	withoutCRD.unserved["Widget.example.com"] = "example.com/v1"
	for want, c := range map[string]struct {
		saved, live *State
		exclude     []string
	}{
		"still being deleted": {saved: stateOf(t, shop), live: terminating},
		"earlier snapshot":    {saved: terminating, live: stateOf(t)},
		"pv1 to Retain":       {saved: stateOf(t, shop, boundClaim, statefulSet), live: stateOf(t, shop, strings.Replace(boundClaim, "uid: old", deleting, 1))},
		"matches no object":   {saved: stateOf(t, shop, boundClaim), live: stateOf(t), exclude: []string{"pvc"}},
		"install its CRD":     {saved: stateOf(t, shop, `{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}}`), live: withoutCRD},
	} {
		if _, err := NewPlan(c.saved, c.live, Options{Exclude: c.exclude}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestNewPlan_PutsAQuotaBeforeWorkloadsAndSkipsUnlistableKinds(t *testing.T) {
	quota := func(limit string) string {
		return `{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {persistentvolumeclaims: "` + limit + `"}}}`
	}
	live := stateOf(t, shop, quota("0"))
	live.unreadable[Ref{Kind: "Widget.example.com"}] = "the webhook is down"
	plan, err := NewPlan(stateOf(t, shop, boundClaim, statefulSet, quota("1"), `{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}}`), live, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, step := range plan.Steps {
		got = append(got, string(step.Action)+" "+step.Name)
	}
	if want := []string{"revert q", "create data", "create db", "skip w"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCompare_IgnoresWhatTheClusterAssigns(t *testing.T) {
	saved := stateOf(t,
		`{apiVersion: v1, kind: Service, metadata: {name: web, uid: a}, spec: {clusterIP: 10.96.0.5, selector: {app: web}}}`,
		`{apiVersion: v1, kind: Endpoints, metadata: {name: web}}`,
		`{apiVersion: v1, kind: Pod, metadata: {name: db-0, ownerReferences: [{kind: StatefulSet, name: db, controller: true}]}}`,
		`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, annotations: {deployment.kubernetes.io/revision: "4"}}, status: {replicas: 2}}`)
	live := stateOf(t, configMap("kube-root-ca.crt", "x"),
		`{apiVersion: v1, kind: Service, metadata: {name: web, uid: b}, spec: {clusterIP: 10.96.0.6, selector: {app: web}}}`,
		`{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}`)
	if got := Compare(saved, live); len(got) != 0 {
		t.Errorf("got %+v, want no difference", got)
	}
}

func TestCompare_EmptySelectorDiffersFromNone(t *testing.T) {
	budget := func(spec string) *State {
		return stateOf(t, `{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: b}, spec: `+spec+`}`)
	}
	got, want := Compare(budget("{selector: {}}"), budget("{}")), []FieldChange{{"spec.selector", "{}", "(unset)"}}
	if len(got) != 1 || !slices.Equal(got[0].Fields, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOutput_HasNoSecretValuesOrControlCharacters(t *testing.T) {
	secret := func(value string) string {
		return `{apiVersion: v1, kind: Secret, metadata: {name: s, annotations: {copy: ` + value + `}}, data: {password: ` + value + `}}`
	}
	long := strings.Repeat("x", 500)
	saved := stateOf(t, shop, secret("planted1"), configMap(`"a\e[2J"`, long+"before"+long))
	live := stateOf(t, shop, secret("planted2"), configMap(`"a\e[2J"`, long+"after"+long))
	plan, err := NewPlan(saved, live, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	PrintDifferences(&out, Compare(saved, live))
	plan.PrintPreview(&out)
	if got := out.String(); !strings.Contains(got, "data.password") || !strings.Contains(got, "before") || strings.Contains(got, long) {
		t.Errorf("got\n%s\nwant the changed key, and only the changed part of the long value", got)
	}
	if err := json.NewEncoder(&out).Encode(plan); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); strings.Contains(got, "planted") || strings.Contains(got, "\x1b") {
		t.Errorf("got %q, want no Secret value and no escape character", got)
	}
}

func TestNewPlan_StatefulSetKeepsThePVCsOfOrphanedPods(t *testing.T) {
	const set = `{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 2, persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}}}`
	for pod, want := range map[string]Action{"db-1": Create, "db-2": Skip, "db-tool-2": Create} {
		plan, err := NewPlan(stateOf(t, shop, set), stateOf(t, shop, `{apiVersion: v1, kind: Pod, metadata: {name: `+pod+`}}`), Options{})
		if err != nil {
			t.Fatal(err)
		}
		step := plan.Steps[slices.IndexFunc(plan.Steps, func(s *Step) bool { return s.Kind == kindStatefulSet })]
		if step.Action != want || (step.Warning != "") != (want == Skip) {
			t.Errorf("with the pod %s: got %s with warning %q, want %s", pod, step.Action, step.Warning, want)
		}
	}
}

func TestNewPlan_PodThatMayHaveFinishedDoesNotStart(t *testing.T) {
	const pinned = `, managedFields: [{fieldsV1: {"f:spec": {"f:nodeName": {}}}}]`
	for _, c := range []struct {
		metadata, spec string
		action         Action
		gates          int
	}{
		{"", "restartPolicy: Always", Create, 0},
		{"", "restartPolicy: Never, nodeName: a", Create, 1},
		{"", "restartPolicy: OnFailure, schedulingGates: [{name: other}]", Create, 2},
		{"", "restartPolicy: Never, schedulingGates: [{name: tripod.dev/restored}]", Create, 1},
		{pinned, "restartPolicy: Never, nodeName: a", Skip, 0},
	} {
		pod := `{apiVersion: v1, kind: Pod, metadata: {name: p` + c.metadata + `}, spec: {` + c.spec + `}}`
		plan, err := NewPlan(stateOf(t, shop, pod), stateOf(t, shop), Options{})
		if err != nil {
			t.Fatal(err)
		}
		step := plan.Steps[0]
		if step.Action != c.action || step.Action == Create && len(items(step.toCreate, "spec", "schedulingGates")) != c.gates {
			t.Errorf("%s: got %s of %v, want %s with %d scheduling gates", c.spec, step.Action, step.toCreate, c.action, c.gates)
		}
	}
}

func TestNewPlan_Include(t *testing.T) {
	saved := stateOf(t, shop, configMap("a", "old"), configMap("b", "old"))
	plan, err := NewPlan(saved, stateOf(t), Options{Include: []string{"configmap/b"}})
	must(t, err)
	if got := fmt.Sprint(slices.DeleteFunc(plan.Steps, func(s *Step) bool { return !s.writes() })); got != "[namespace/shop configmap/b]" {
		t.Errorf("got %s, want the Namespace and the included ConfigMap", got)
	}
	_, err = NewPlan(saved, stateOf(t), Options{Include: []string{"configmap/typo"}})
	wantError(t, err, "matches no object")
}
