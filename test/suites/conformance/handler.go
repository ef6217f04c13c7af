package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// addRuntimeHandlerScript adds the containerd runtime handler that upstream's RuntimeClass tests expect: runc under a second
// name, configured as docs/workloads/devices.md describes for GPUs. It stays in place and affects no other test.
const addRuntimeHandlerScript = `f=/etc/containerd/config.toml
! grep -q 'runtimes.test-handler' $f || exit 0
of=$(sed -n 's/^ *\[\(plugins\..*\.runtimes\)\.runc\]$/\1/p' $f)
printf '[%s.test-handler]\n  runtime_type = "io.containerd.runc.v2"\n[%s.test-handler.options]\n%s\n' "$of" "$of" "$(grep -m 1 SystemdCgroup $f)" >>$f
systemctl restart containerd`

func addRuntimeHandler(ctx context.Context, c testbed.Cluster) error {
	var errs []error
	for i := 1; i <= testbed.Hosts; i++ {
		if _, err := c.Sh(ctx, i, addRuntimeHandlerScript); err != nil {
			errs = append(errs, fmt.Errorf("give containerd on host %d a second runtime: %w", i, err))
		}
	}
	return errors.Join(errs...)
}
