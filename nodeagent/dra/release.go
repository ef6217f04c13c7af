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

// Release takes the pod off its claims, and has the drivers take back those that no other
// pod has. It needs no API.
func (c *Claims) Release(ctx context.Context, pod types.UID) error {
	var names []types.NamespacedName
	for _, r := range c.all() {
		if slices.Contains(r.Pods, pod) {
			names = append(names, r.key())
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.SortFunc(names, func(a, b types.NamespacedName) int { return strings.Compare(a.Name, b.Name) }) // the same error each time
	began := time.Now()
	err := c.release(ctx, pod, names)
	c.metrics.operation("UnprepareResources", began, err)
	if err != nil {
		return fmt.Errorf("unprepare dynamic resources: %w", err)
	}
	return nil
}

func (c *Claims) release(ctx context.Context, pod types.UID, names []types.NamespacedName) error {
	release, err := c.hold(ctx, names)
	if err != nil {
		return err
	}
	defer release()
	var errs []error
	batches := map[string][]*record{}
	for _, name := range names {
		r, err := c.leave(c.get(name), pod)
		errs = append(errs, err)
		if r != nil {
			for driver := range r.Drivers {
				batches[driver] = append(batches[driver], r)
			}
		}
	}
	for _, driver := range slices.Sorted(maps.Keys(batches)) {
		errs = append(errs, c.unprepareWith(ctx, driver, batches[driver]))
	}
	return errors.Join(errs...)
}

// leave notes that a pod has a claim no more. It returns the record if drivers are to take it back.
func (c *Claims) leave(r *record, pod types.UID) (*record, error) {
	if r.Leaving {
		return r, nil
	}
	r = r.clone()
	if len(r.Pods) > 1 {
		r.Pods = slices.DeleteFunc(r.Pods, func(p types.UID) bool { return p == pod })
		return nil, c.note(r)
	}
	if len(r.Drivers) == 0 {
		return nil, c.forget(r)
	}
	r.Leaving = true
	if err := c.note(r); err != nil {
		return nil, err
	}
	return r, nil
}

// unprepareWith asks one driver, and notes each claim that it has taken back.
func (c *Claims) unprepareWith(ctx context.Context, name string, batch []*record) error {
	driver, err := c.Drivers.pick(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Drivers.callTimeout)
	defer cancel()
	reply, err := driver.client.NodeUnprepareResources(ctx, &drapb.NodeUnprepareResourcesRequest{Claims: asked(batch)})
	if err != nil {
		return fmt.Errorf("NodeUnprepareResources of driver %s: %w", name, err)
	}
	var errs []error
	for _, r := range batch {
		result, answered := reply.GetClaims()[string(r.UID)]
		if err := refusal("NodeUnprepareResources", name, r, answered, result.GetError()); err != nil {
			errs = append(errs, err)
			continue
		}
		next := c.get(r.key()).clone()
		delete(next.Drivers, name)
		if len(next.Drivers) == 0 {
			errs = append(errs, c.forget(next))
		} else {
			errs = append(errs, c.note(next))
		}
	}
	return errors.Join(errs...)
}
