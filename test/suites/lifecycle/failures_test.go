//go:build cluster

package lifecycle

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/test/harness/catalog"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	kubectl = "kubectl -n " + catalog.Namespace + " "
	// serverPods prints the name of the node and the readiness of each server pod.
	serverPods = kubectl + "get pods -l " + catalog.ServerSelector + " -o 'jsonpath={range .items[*]}{.spec.nodeName} {..ready} {end}'"
	// volumePodIdentity prints something else once the pod is replaced or is being deleted.
	volumePodIdentity = kubectl + "get pod " + catalog.VolumePod + " -o 'jsonpath={.metadata.uid}{.metadata.deletionTimestamp}'"
)

// loseHost cuts the power of the host that has the application's server and its volume. Fencing must move the server
// sooner than its toleration would, and must leave the pod with the local volume in place. Fencing stays enabled.
func (s site) loseHost(t *testing.T) {
	victim := s.moveServerToVolume(t)
	survivor := s.peersExcept(victim)[0]
	identity := survivor.Run(t, volumePodIdentity)
	survivor.Run(t, "controld fencing enable --lease-time 6s")
	lease := s.AwaitFencingState(t, fencingapi.FencingArmed)[victim.Name()]

	victim.Kill(t)
	survivor.Await(t, "kubectl describe node "+victim.Name(), "node.kubernetes.io/out-of-service=fenced:NoSchedule")
	survivor.Await(t, serverPods+" | grep -vw "+victim.Name(), "true")
	address := survivor.Run(t, "kubectl get service hello -o jsonpath={.spec.clusterIP}")
	survivor.Await(t, "wget -q -T 3 -t 1 -O - http://"+address, "Tripod serves this page")

	victim.Start(t)
	if got := s.AwaitFencingState(t, fencingapi.FencingArmed)[victim.Name()]; got == lease {
		t.Errorf("%s has returned with its revoked lease %s, want a new one", victim, got)
	}
	survivor.AwaitEqual(t, "kubectl get node "+victim.Name()+" -o jsonpath={.spec.taints}", "")
	survivor.AwaitEqual(t, volumePodIdentity, identity)
}

// moveServerToVolume recreates the server pod on the host of the volume, and returns that host.
func (s site) moveServerToVolume(t *testing.T) testbed.Host {
	name := s.Host(1).Run(t, kubectl+"get pod "+catalog.VolumePod+" -o jsonpath={.spec.nodeName}")
	host, found := s.HostNamed(name)
	if !found {
		t.Fatalf("got the node %q for the volume, want a host of the testbed", name)
	}
	others := " -l kubernetes.io/hostname!=" + name
	host.Run(t, "kubectl cordon"+others+"; "+kubectl+"delete pod -l "+catalog.ServerSelector)
	host.AwaitEqual(t, serverPods, name+" true")
	host.Run(t, "kubectl uncordon"+others)
	return host
}

// loseQuorum destroys the Raft data of the leader and of one follower, and follows docs/recover/disaster-recovery.md.
func (s site) loseQuorum(t *testing.T) {
	survivor := s.peersExcept(s.Leader(t))[0]
	lost := s.peersExcept(survivor)
	writeMarker(t, survivor, "before-the-loss")
	checkMarker(t, "before-the-loss", s.Peers()...)
	before := status(t, survivor)
	for _, h := range lost {
		h.Cut(t)
	}
	testbed.Must(t, testbed.InParallel(lost, func(h testbed.Host) error {
		if _, err := h.Try("systemctl kill --signal STOP controld; rm -r /var/lib/controld/raft"); err != nil {
			return err
		}
		return s.Fleet.Kill(t.Context(), h.Number)
	}))
	testbed.Await(t, "the survivor knows no leader", func() error {
		current, err := survivor.Status()
		if err == nil && current.Leader != "" {
			err = fmt.Errorf("%s leads", current.Leader)
		}
		return err
	})
	survivor.ExpectFailure(t, "controld status", "quorum")

	survivor.Run(t, "rm -f /root/stale.db; controld snapshot save --allow-stale /root/stale.db")
	survivor.ExpectFailure(t, "controld recover", "This peer holds revision", "--accept-data-loss")
	t.Log(survivor.Run(t, "controld recover --accept-data-loss 2>&1", "is running on this host", attachmentsNotice))
	checkMarker(t, "before-the-loss", survivor)
	writeMarker(t, survivor, "after-the-recovery")

	for _, h := range lost {
		h.Start(t)
	}
	s.awaitNewCluster(t, before)
	checkMarker(t, "after-the-recovery", s.Peers()...)
}

// restoreSnapshot undoes the deletion of a Deployment, while the volume keeps what was written after the snapshot.
// The application's pod with that volume has not changed, so it must keep running.
func (s site) restoreSnapshot(t *testing.T) {
	operator := s.Host(2)
	s.prepareLaterChanges(t, operator)
	const containers = kubectl + "get pod " + catalog.VolumePod + " -o 'jsonpath={.metadata.uid} {.status.containerStatuses[*].containerID}'"
	unchanged := operator.Run(t, containers)
	writeMarker(t, operator, "in-the-snapshot")
	operator.Run(t, "rm -f /root/snapshot.db; controld snapshot save /root/snapshot.db")
	s.app.CheckVolume(t, "after the snapshot")
	writeMarker(t, operator, "after-the-snapshot")
	s.makeLaterChanges(t, operator)
	operator.Run(t, "kubectl delete deployment hello --cascade=foreground --timeout=3m")
	before := status(t, operator)

	t.Log(operator.Run(t, "controld snapshot restore --yes /root/snapshot.db 2>&1", attachmentsNotice, "user ann", "later/data-added-0"))
	s.awaitNewCluster(t, before)
	checkMarker(t, "in-the-snapshot", s.Peers()...)
	operator.Await(t, "kubectl rollout status deployment/hello --timeout=20s")
	s.checkLaterChanges(t, operator)
	operator.AwaitEqual(t, containers, unchanged)
	s.AwaitNoWarnings(t)
}

// attachmentsNotice is printed only after the nodes' volume attachments have been marked as unverified.
const attachmentsNotice = "ReadWriteOnce volumes of iSCSI targets"

// awaitNewCluster waits until all peers have left the cluster that before describes, without a lower revision.
func (s site) awaitNewCluster(t *testing.T, before peer.Status) {
	t.Helper()
	for _, h := range s.Peers() {
		testbed.Await(t, h.Name()+" serves the new cluster", func() error {
			got, err := h.Status()
			if err == nil && (!got.Ready || got.ClusterID == before.ClusterID || got.Revision <= before.Revision) {
				err = fmt.Errorf("got ready=%t in cluster %s at revision %d, after cluster %s at %d", got.Ready, got.ClusterID, got.Revision, before.ClusterID, before.Revision)
			}
			return err
		})
	}
	s.AwaitHealthy(t)
}

// The marker is a value in the store that shows which state a peer serves.
const markerPath = "jsonpath={.metadata.annotations.marker}"

func writeMarker(t *testing.T, through testbed.Host, value string) {
	t.Helper()
	through.Kubectl(t, "annotate", "--overwrite", "configmap", "page", "marker="+value)
}

func checkMarker(t *testing.T, want string, peers ...testbed.Host) {
	t.Helper()
	for _, h := range peers {
		if got := h.Kubectl(t, "get", "configmap", "page", "-o", markerPath); got != want {
			t.Errorf("%s: got the marker %q, want %q", h, got, want)
		}
	}
}

func status(t *testing.T, h testbed.Host) peer.Status {
	t.Helper()
	current, err := h.Status()
	testbed.Must(t, err)
	return current
}

func (s site) peersExcept(host testbed.Host) []testbed.Host {
	return slices.DeleteFunc(s.Peers(), func(h testbed.Host) bool { return h == host })
}
