package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// CheckReserved returns an error if a reservation exceeds the host's capacity, as kubelet does. It has no side effects.
// A Manager accepts such a configuration: the node then runs only pods that do not request the resource.
func CheckReserved(cfg Config) error {
	c, err := measure(existingParent(cfg.RootDir), cfg.MaxPods)
	if err != nil {
		return fmt.Errorf("capacity of this host: %w", err)
	}
	c[PID] = *resource.NewQuantity(kernelTaskLimit(), resource.DecimalSI)
	maps.Copy(c, cfg.Capacity)
	return validateReserved(c, cfg.Reserved)
}

func validateReserved(capacity, reserved v1.ResourceList) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(reserved)) {
		r, c := reserved[name], capacity[name]
		if r.Cmp(c) > 0 {
			errs = append(errs, fmt.Errorf("systemReserved: %s: %s is more than the %s that this node has: pods would get none", name, r.String(), c.String()))
		}
	}
	return errors.Join(errs...)
}
