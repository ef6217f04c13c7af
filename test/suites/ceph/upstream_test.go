//go:build cluster

package ceph

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// runUpstream runs upstream's tests of CSI drivers for one class. FOCUS, SKIP, PROCS and RESUME apply as in `make suite NAME=upstream`.
func runUpstream(t *testing.T, class, defaultFocus string, flags ...string) {
	t.Helper()
	testbed.Must(t, bed.Stream(t.Context(), `cp -rlf .tripod/images/conformance "$TRIPOD_STATE/images"
exec go run ./test/suites/conformance -bin .tripod/bin -kubectl .tripod/bin/kubectl -images .tripod/images/conformance -out ".tripod/upstream-$1" \
  -others -focus "Driver: $1\.ceph.*(${FOCUS:-$2})" -skip "${SKIP-}" -procs "${PROCS:-2}" ${RESUME:+-resume} "${@:3}"`,
		append([]string{class, defaultFocus}, flags...)...))
}

func testUpstreamOnShared(t *testing.T) { runUpstream(t, "shared", "") }

// testUpstreamOnReplicated runs a sample, because each test takes minutes under emulation.
func testUpstreamOnReplicated(t *testing.T) {
	g := guest(1)
	g.up(t)
	bed.Local(t, `test/harness/guest/host images .tripod/images/conformance/{conformance-pause,agnhost,busybox,conformance-nginx,glibc-dns-testing}.tar`)
	runUpstream(t, "replicated", `volumes should store data|volume-expand|pvc data source$|snapshot data source \[|read-write-once-pod`, "-pods-on", g.Name())
}
