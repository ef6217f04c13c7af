package dra

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"
)

// Release removes the pod from its claims and unprepares those that no other pod uses. It does not call the API server.
func (c *Claims) Release(ctx context.Context, pod types.UID) error {
	var names []types.NamespacedName
	for _, r := range c.allRecords() {
		if slices.Contains(r.Pods, pod) {
			names = append(names, r.key())
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.SortFunc(names, func(a, b types.NamespacedName) int { return strings.Compare(a.Name, b.Name) }) // keeps the error text stable
	began := time.Now()
	err := c.releasePodClaims(ctx, pod, names)
	c.metrics.observeOperation("UnprepareResources", began, err)
	if err != nil {
		return fmt.Errorf("unprepare dynamic resources: %w", err)
	}
	return nil
}

func (c *Claims) releasePodClaims(ctx context.Context, pod types.UID, names []types.NamespacedName) error {
	release, err := c.lockClaims(ctx, names)
	if err != nil {
		return err
	}
	defer release()
	var errs []error
	batches := map[string][]*claimRecord{}
	for _, name := range names {
		r, err := c.removePodFromClaimRecord(c.recordForClaim(name), pod)
		errs = append(errs, err)
		if r != nil {
			for driver := range r.Drivers {
				batches[driver] = append(batches[driver], r)
			}
		}
	}
	for _, driver := range slices.Sorted(maps.Keys(batches)) {
		errs = append(errs, c.unprepareWithDriver(ctx, driver, batches[driver]))
	}
	return errors.Join(errs...)
}

// removePodFromClaimRecord records that a pod no longer uses a claim. It returns the record if the claim must be unprepared.
func (c *Claims) removePodFromClaimRecord(r *claimRecord, pod types.UID) (*claimRecord, error) {
	if r.Leaving {
		return r, nil
	}
	r = r.clone()
	if len(r.Pods) > 1 {
		r.Pods = slices.DeleteFunc(r.Pods, func(p types.UID) bool { return p == pod })
		return nil, c.saveRecord(r)
	}
	maps.DeleteFunc(r.Drivers, func(_ string, result prepareResult) bool { return result.SkipUnprepare })
	if len(r.Drivers) == 0 {
		return nil, c.deleteRecord(r)
	}
	r.Leaving = true
	if err := c.saveRecord(r); err != nil {
		return nil, err
	}
	return r, nil
}

// unprepareWithDriver calls one driver and updates the checkpoint of each claim that it unprepared.
func (c *Claims) unprepareWithDriver(ctx context.Context, name string, batch []*claimRecord) error {
	driver, err := c.Drivers.pickInstance(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Drivers.callTimeout)
	defer cancel()
	reply, err := driver.client.NodeUnprepareResources(ctx, &drapb.NodeUnprepareResourcesRequest{Claims: toProtoClaims(batch)})
	if err != nil {
		return fmt.Errorf("NodeUnprepareResources of driver %s: %w", name, err)
	}
	var errs []error
	for _, r := range batch {
		result, answered := reply.GetClaims()[string(r.UID)]
		if err := claimError("NodeUnprepareResources", name, r, answered, result.GetError()); err != nil {
			errs = append(errs, err)
			continue
		}
		next := c.recordForClaim(r.key()).clone()
		delete(next.Drivers, name)
		if len(next.Drivers) == 0 {
			errs = append(errs, c.deleteRecord(next))
		} else {
			errs = append(errs, c.saveRecord(next))
		}
	}
	return errors.Join(errs...)
}
