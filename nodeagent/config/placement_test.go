package config

import (
	"reflect"
	"strings"
	"testing"

	"k8s.io/utils/cpuset"

	"github.com/tripod-cluster/tripod/nodeagent/placement"
)

func TestPlacement_KubeletKeys(t *testing.T) {
	c, err := Parse([]byte(`
systemReserved: {cpu: 500m, memory: 1Gi}
cpuManagerPolicy: static
cpuManagerPolicyOptions: {full-pcpus-only: "true", strict-cpu-reservation: "false", distribute-cpus-across-numa: "true"}
reservedSystemCPUs: 0-1,16
memoryManagerPolicy: Static
reservedMemory:
- {numaNode: 0, limits: {memory: 1Gi, hugepages-2Mi: 4Mi}}
- {numaNode: 1, limits: {memory: 2Gi}}
topologyManagerPolicy: restricted
topologyManagerScope: pod
topologyManagerPolicyOptions: {prefer-closest-numa-nodes: "true", max-allowable-numa-nodes: "12"}
`))
	if err != nil {
		t.Fatal(err)
	}
	want := placement.Policy{StaticCPUs: true, ReservedCPUs: cpuset.New(0, 1, 16), ReservedCount: 3, FullCores: true, SpreadNodes: true,
		StaticMemory: true, ReservedMemory: map[int]placement.Memory{0: {"memory": 1 << 30, "hugepages-2Mi": 4 << 20}, 1: {"memory": 2 << 30}}, ReservedBytes: 3 << 30,
		Alignment: placement.Restricted, PodScope: true, Closest: true, MaxNodes: 12}
	if got, err := c.Placement(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := Default().Placement(); err != nil || got.Used() {
		t.Errorf("by default: %+v, %v", got, err)
	}
}

func TestPlacement_RejectsInvalid(t *testing.T) {
	const static = "cpuManagerPolicy: static\nsystemReserved: {cpu: 100m}\n"
	for text, want := range map[string]string{
		"cpuManagerPolicy: dynamic":                                 "not one of none, static",
		"cpuManagerPolicy: static":                                  "set reservedSystemCPUs",
		`cpuManagerPolicyOptions: {full-pcpus-only: "true"}`:        "need cpuManagerPolicy",
		static + `cpuManagerPolicyOptions: {align-by-socket: "1"}`:  `"align-by-socket" is not one of`,
		static + `cpuManagerPolicyOptions: {full-pcpus-only: sure}`: `"sure" is not`,
		"reservedSystemCPUs: 3-1":                                   "not a list of CPUs",
		"reservedSystemCPUs: 0-99999999999":                         "no host has",
		"reservedMemory: [{numaNode: 0}, {numaNode: 0}]":            "twice",
		"reservedMemory: [{limits: {cpu: 1}}]":                      "is not memory",
		"reservedMemory: [{limits: {memory: much}}]":                "not a quantity",
		"topologyManagerScope: pod":                                 "a policy other than none",

		"topologyManagerPolicy: restricted\n" + `topologyManagerPolicyOptions: {max-allowable-numa-nodes: "2"}`:       "of at least 8",
		static + `cpuManagerPolicyOptions: {distribute-cpus-across-numa: "1", prefer-align-cpus-by-uncorecache: "1"}`: "exclude each other",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}
