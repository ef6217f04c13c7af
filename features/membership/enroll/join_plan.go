package enroll

import (
	"context"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/release"
)

// joinPlan is a join that the cluster has accepted, but that has changed nothing yet.
type joinPlan struct {
	id       peer.Identity
	client   *joinClient
	response *membershipapi.JoinResponse
}

// plan asks the cluster whether it would admit this host, and checks the host against the answer. id is the identity of an
// unfinished join, or zero to choose a new one. The plan is incomplete if a check failed.
func (o JoinOptions) plan(ctx context.Context, id peer.Identity) (joinPlan, health.Report) {
	var report health.Report
	failed := func(err error) (joinPlan, health.Report) {
		return joinPlan{}, append(report, failedCheck(health.CheckCluster, err, "correct this, and run the command again"))
	}
	token, host, err := parsePeerToken(o.Line)
	if err != nil {
		return failed(err)
	}
	if id.ID == "" {
		if id, report = chooseNameAndAddress(o.Config, o.Name, o.Advertise, "", host); report.Err() != nil {
			return joinPlan{}, report
		}
		id.Phase = peer.PhaseJoining
		if id.ID, err = peer.NewID(); err != nil {
			return failed(err)
		}
	}
	if token, err = jointoken.Resolve(ctx, token, host, nil); err != nil {
		return failed(err)
	}
	client := newJoinClient(token, host)
	if client.nonce, err = o.nonceFile().read(); err != nil {
		return failed(err)
	}
	response, err := client.dryRun(ctx, joinRequest(o.Config, id))
	if err != nil {
		return failed(err)
	}
	if response.KubernetesMinor == 0 { // Every release after 0.2.0 sends it.
		if err := client.checkFloor(ctx, joinRequest(o.Config, id)); err != nil {
			return failed(err)
		}
	}
	if memory := int64(heap.MemoryCapacity()); memory > 0 && memory < response.RequiredMemory {
		return failed(fixableError{
			problem: fmt.Sprintf("this host has %d MiB of memory, and the cluster's objects need %d MiB on each peer",
				memory>>20, response.RequiredMemory>>20),
			fix: "give it as much memory as the other peers, or delete objects that are not needed",
		})
	}
	if err := o.CheckSettings.run(o.Config, response.KubernetesMinor); err != nil {
		return joinPlan{}, append(report, failedCheck(health.CheckConfiguration, err, ""))
	}
	id.Cluster = response.Cluster
	return joinPlan{id, client, response}, append(report,
		health.CheckCluster.Pass(fmt.Sprintf("%s accepts the token, the name and the address, and the clocks agree", host)),
		existingNetworksCheck(id), proxyCheck(id))
}

// checkFloor returns an error if the peer that has accepted r runs a release before 0.2.0. Such a peer answers as 0.2.0
// does, and a hardened cluster's peer token cannot read /version. But only 0.2.0 refuses a host with a Kubernetes version
// that is too old.
func (j *joinClient) checkFloor(ctx context.Context, r membershipapi.JoinRequest) error {
	outdated := *j
	outdated.kubernetes = 1
	_, err := outdated.dryRun(ctx, r)
	if errors.As(err, new(refusedError)) {
		return nil
	}
	if err != nil {
		return err
	}
	return fixableError{fmt.Sprintf("%s runs a version before %s", j.host, release.Floor), release.UpgradeFirst}
}
