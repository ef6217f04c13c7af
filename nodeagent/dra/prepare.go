package dra

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// apiTimeout bounds a request to the API.
const apiTimeout = 30 * time.Second

// Prepare prepares all ResourceClaims of the pod, whether or not a container uses them.
func (c *Claims) Prepare(ctx context.Context, pod *v1.Pod) error {
	wanted, err := claimsOf(pod)
	if err == nil {
		wanted = slices.DeleteFunc(wanted, func(w podClaim) bool { return c.recordForClaim(w.claim).preparedFor(pod.UID, c.cfg.Boot) })
		if len(wanted) == 0 {
			return nil
		}
		began := time.Now()
		err = c.preparePodClaims(ctx, pod, wanted)
		c.metrics.observeOperation("PrepareResources", began, err)
	}
	if err != nil {
		return &parts.Failure{Reason: "FailedPrepareDynamicResources", Err: fmt.Errorf("prepare dynamic resources: %w", err)}
	}
	return nil
}

func (c *Claims) preparePodClaims(ctx context.Context, pod *v1.Pod, wanted []podClaim) error {
	var names []types.NamespacedName
	for _, w := range wanted {
		names = append(names, w.claim)
	}
	release, err := c.lockClaims(ctx, names)
	if err != nil {
		return err
	}
	defer release()

	// Validate everything before writing checkpoints, so that deleting a pod does not wait for a driver that never ran
	// on this node.
	var records []*claimRecord
	batches, drivers := map[string][]*claimRecord{}, map[string]*driverInstance{}
	for _, w := range wanted {
		claim, err := c.fetchReservedClaim(ctx, pod, w)
		if err != nil {
			return err
		}
		r, err := addPodToClaimRecord(c.recordForClaim(w.claim), newClaimRecord(claim), pod.UID)
		if err != nil {
			return err
		}
		records = append(records, r)
		for _, name := range r.pendingDrivers(c.cfg.Boot) {
			if drivers[name], err = c.Drivers.pickInstance(name); err != nil {
				return err
			}
			batches[name] = append(batches[name], r)
		}
	}
	for _, r := range records {
		if err := c.saveRecord(r); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(batches)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := c.prepareWithDriver(ctx, drivers[name], batches[name]); err != nil {
			return err
		}
	}
	return nil
}

// fetchReservedClaim reads a claim from the API and checks that it is allocated and reserved for the pod.
func (c *Claims) fetchReservedClaim(ctx context.Context, pod *v1.Pod, w podClaim) (*resourceapi.ResourceClaim, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	claim, err := c.cfg.Client.ResourceV1().ResourceClaims(w.claim.Namespace).Get(ctx, w.claim.Name, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read ResourceClaim %s: %w", w.claim.Name, err)
	}
	if w.fromTemplate {
		if err := resourceclaim.IsForPod(pod, claim, false); err != nil {
			return nil, err
		}
	}
	if claim.Status.Allocation == nil || !resourceclaim.IsReservedForPod(pod, claim, false) {
		return nil, fmt.Errorf("ResourceClaim %s is not allocated and reserved for this pod: the scheduler does that, so choose the node by a nodeSelector and not by nodeName", claim.Name)
	}
	return claim, nil
}

// prepareWithDriver calls one driver and checkpoints each claim that it prepared, even if others failed.
func (c *Claims) prepareWithDriver(ctx context.Context, driver *driverInstance, batch []*claimRecord) error {
	// Pod deletion does not cancel the call, because the unprepare call could then overtake it in the driver.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Drivers.callTimeout)
	defer cancel()
	name := driver.plugin.Name
	reply, err := driver.client.NodePrepareResources(ctx, &drapb.NodePrepareResourcesRequest{Claims: toProtoClaims(batch)})
	if err != nil {
		return fmt.Errorf("NodePrepareResources of driver %s: %w", name, err)
	}
	var errs []error
	for _, r := range batch {
		result, answered := reply.GetClaims()[string(r.UID)]
		if err := claimError("NodePrepareResources", name, r, answered, result.GetError()); err != nil {
			errs = append(errs, err)
			continue
		}
		a := prepareResult{Boot: c.cfg.Boot, SkipUnprepare: r.Drivers[name].SkipUnprepare}
		for _, d := range result.GetDevices() {
			a.Devices = append(a.Devices, device{Pool: d.PoolName, Name: d.DeviceName, Share: d.ShareId, Requests: d.RequestNames, CDI: d.CdiDeviceIds})
		}
		next := c.recordForClaim(r.key()).clone()
		next.Drivers[name] = a
		errs = append(errs, c.saveRecord(next))
	}
	return errors.Join(errs...)
}

func toProtoClaims(batch []*claimRecord) []*drapb.Claim {
	out := make([]*drapb.Claim, len(batch))
	for i, r := range batch {
		out[i] = &drapb.Claim{Namespace: r.Namespace, Name: r.Name, Uid: string(r.UID)}
	}
	return out
}

// claimError returns an error if a driver's response omits the claim or reports a failure for it.
func claimError(method, driver string, r *claimRecord, answered bool, message string) error {
	switch {
	case !answered:
		return fmt.Errorf("%s of driver %s left ResourceClaim %s out", method, driver, r.Name)
	case message != "":
		return fmt.Errorf("%s of driver %s failed for ResourceClaim %s: %s", method, driver, r.Name, message)
	}
	return nil
}
