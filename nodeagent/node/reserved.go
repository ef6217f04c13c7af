package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// CheckReserved refuses, as kubelet does, to keep more from pods than this host has. A Manager takes it: such a node has
// nothing for pods that ask for something, and runs those that do not. It changes nothing.
func CheckReserved(cfg Config) error {
	c, err := measure(existingParent(cfg.RootDir), cfg.MaxPods)
	if err != nil {
		return fmt.Errorf("capacity of this host: %w", err)
	}
	c[PID] = *resource.NewQuantity(mostPIDs(), resource.DecimalSI)
	maps.Copy(c, cfg.Capacity)
	return reservable(c, cfg.Reserved)
}

func reservable(capacity, reserved v1.ResourceList) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(reserved)) {
		r, c := reserved[name], capacity[name]
		if r.Cmp(c) > 0 {
			errs = append(errs, fmt.Errorf("systemReserved: %s: %s is more than the %s that this node has: pods would get none", name, r.String(), c.String()))
		}
	}
	return errors.Join(errs...)
}
