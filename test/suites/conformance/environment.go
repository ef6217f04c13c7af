package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	utilfeature "k8s.io/apiserver/pkg/util/feature"
	_ "k8s.io/kubernetes/pkg/features" // registers the gates

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// sidecarImagePrefix starts the names of SIG Storage's sidecar images, which packaging/images/build does not build.
const sidecarImagePrefix = "registry.k8s.io/sig-storage/csi-"

// environment says which optional prerequisites of upstream's tests a run has.
type environment struct {
	dualStack, coreDNS, sidecars, snapshots, ceph bool
	// guest means that all pods run on the virtual machine, whose kernel has an RBD client.
	guest bool
	// logQuery means that the nodes have enableSystemLogQuery.
	logQuery bool
	// gates has the feature gates that are on, separated by spaces.
	gates string
}

var gateTag = regexp.MustCompile(`\[FeatureGate:(\w+)\]`)

// hasGatesOf reports whether a test is off by default because of its feature gates, and all of them are on.
func (e environment) hasGatesOf(test string) bool {
	tags, enabled := gateTag.FindAllStringSubmatch(test, -1), strings.Fields(e.gates)
	isOff := func(tag []string) bool { return !slices.Contains(enabled, tag[1]) }
	return strings.Contains(test, "[Feature:OffByDefault]") && len(tags) > 0 && !slices.ContainsFunc(tags, isOff)
}

// enabledGates returns the value of environment.gates for controld's featureGates.
func enabledGates(configured map[string]bool) string {
	var enabled []string
	for name, spec := range utilfeature.DefaultMutableFeatureGate.GetAll() {
		if on, isSet := configured[string(name)]; on || !isSet && spec.Default {
			enabled = append(enabled, string(name))
		}
	}
	return strings.Join(enabled, " ")
}

// readSettings takes the settings that tests depend on from the daemons of host 1.
func (e *environment) readSettings(c testbed.Cluster) error {
	var settings struct {
		FeatureGates         map[string]bool `json:"featureGates"`
		EnableSystemLogQuery bool            `json:"enableSystemLogQuery"`
	}
	for _, daemon := range []string{"controld", "noded"} {
		out, err := c.Script(1, daemon+" config -o json")
		if err != nil {
			return fmt.Errorf("read the configuration of %s: %w", daemon, err)
		}
		if err := json.Unmarshal([]byte(out), &settings); err != nil {
			return fmt.Errorf("decode the configuration of %s: %w", daemon, err)
		}
	}
	e.logQuery, e.gates = settings.EnableSystemLogQuery, enabledGates(settings.FeatureGates)
	return nil
}

// detectEnvironment inspects the cluster and the image archives.
func detectEnvironment(c testbed.Cluster, images archive, guest bool) (environment, error) {
	objects, err := c.Kubectl("get", "csidrivers,customresourcedefinitions", "-o", "name")
	if err != nil {
		return environment{}, err
	}
	_, noCoreDNS := exec.LookPath("coredns") // packaging/images/build puts it into agnhost
	e := environment{
		dualStack: c.Families() == "dual",
		coreDNS:   noCoreDNS == nil,
		snapshots: strings.Contains(objects, "/volumesnapshots.snapshot.storage.k8s.io"),
		ceph:      strings.Contains(objects, "/ceph.tripod.dev"),
		guest:     guest,
	}
	for name := range images.images {
		e.sidecars = e.sidecars || strings.HasPrefix(name, sidecarImagePrefix)
	}
	err = e.readSettings(c)
	return e, err
}
