package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// A host whose noded.yaml has pools of its own is left as it is.
const (
	addOvercommitScript = `f=/etc/noded/noded.yaml
! grep -q '^storage:' $f || exit 0
echo 'storage: {pools: [{name: default, overcommitRatio: 100}]} # for the upstream tests' >>$f
systemctl restart noded`
	removeOvercommitScript = `f=/etc/noded/noded.yaml
grep -q '# for the upstream tests$' $f || exit 0
sed -i '/# for the upstream tests$/d' $f
systemctl restart noded`
)

// overcommitPools overcommits each host's default pool until undo is called. Upstream's StatefulSet tests
// ask for up to 10 GiB for each replica and write a few MiB, and the hosts share one disk.
func overcommitPools(ctx context.Context, c testbed.Cluster) (undo func() error, err error) {
	each := func(ctx context.Context, script string) error {
		var errs []error
		for i := 1; i <= testbed.Hosts; i++ {
			if _, err := c.Sh(ctx, i, script); err != nil {
				errs = append(errs, fmt.Errorf("configure the pool of host %d: %w", i, err))
			}
		}
		return errors.Join(errs...)
	}
	undo = func() error { return each(context.WithoutCancel(ctx), removeOvercommitScript) }
	if err := each(ctx, addOvercommitScript); err != nil {
		return nil, errors.Join(err, undo())
	}
	return undo, nil
}
