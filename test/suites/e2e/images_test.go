//go:build cluster

package e2e

import (
	"strings"
	"testing"
)

// TestImportedImage_PinnedByDigest starts pods that refer to an imported image by digest, as charts often do.
func TestImportedImage_PinnedByDigest(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	digest := strings.TrimSpace(in(t, 1, `ctr -n k8s.io images ls name==tripod.local/web:1 | awk 'NR == 2 { print $3 }'`))
	for pod, image := range map[string]string{"both": "tripod.local/web:1@" + digest, "digest": "tripod.local/web@" + digest} {
		kubectl(t, "-n", ns, "run", pod, "--image="+image, "--image-pull-policy=IfNotPresent")
	}
	kubectl(t, "-n", ns, "wait", "--for=condition=Ready", "--timeout=60s", "pod/both", "pod/digest")
}
