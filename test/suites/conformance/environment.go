package main

import (
	"os/exec"
	"strings"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// sidecarImagePrefix starts the names of SIG Storage's sidecar images, which packaging/images/build does not build.
const sidecarImagePrefix = "registry.k8s.io/sig-storage/csi-"

// environment says which optional prerequisites of upstream's tests a run has.
type environment struct {
	dualStack, coreDNS, sidecars, snapshots, ceph bool
	// guest means that all pods run on the virtual machine, whose kernel has an RBD client.
	guest bool
}

// detectEnvironment inspects the cluster and the image archives.
func detectEnvironment(c testbed.Cluster, images archive, guest bool) (environment, error) {
	objects, err := c.Kubectl("get", "csidrivers,customresourcedefinitions", "-o", "name")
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
	return e, err
}
