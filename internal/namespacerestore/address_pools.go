package namespacerestore

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/announce/pool"
)

// readPoolRanges returns the addresses of all AddressPools.
func (c *Cluster) readPoolRanges(ctx context.Context) (ranges []pool.Range, err error) {
	client, err := c.resource(schema.GroupVersionKind{Group: pool.Group, Kind: "AddressPool"}, "")
	if err == nil {
		err = forEachObject(ctx, client, func(o *object) error {
			addresses, _, _ := unstructured.NestedStringSlice(o.Object, "spec", "addresses")
			for _, address := range addresses {
				if r, err := pool.ParseRange(address); err == nil { // The pool's status reports an invalid range.
					ranges = append(ranges, r)
				}
			}
			return nil
		})
	}
	if err != nil && !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list the AddressPools: %w", err)
	}
	return ranges, nil
}

// unavailableAddress returns a load balancer address that a saved Service requested from an AddressPool and that no pool
// has now, as after `controld readdress`. It returns "" if there is none.
func (s *State) unavailableAddress(saved *object) string {
	annotations := saved.GetAnnotations()
	if refOf(saved).Kind != kindService || annotations[pool.GivenKey] == "" {
		return ""
	}
	for requested := range strings.SplitSeq(cmp.Or(annotations[pool.AddressesKey], text(saved, "spec", "loadBalancerIP")), ",") {
		address, err := netip.ParseAddr(strings.TrimSpace(requested))
		if err == nil && !slices.ContainsFunc(s.poolRanges, func(r pool.Range) bool { return r.Contains(address) }) {
			return address.String()
		}
	}
	return ""
}
