package bootstrap

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"k8s.io/client-go/rest"
)

// firstReleaseVersionSuffix is the suffix of the version that the first release, 0.1.0~362, reports.
const firstReleaseVersionSuffix = "+tripod.0.1.0-362"

// PeerIsFirstRelease reports whether the peer runs the first release, which serves neither network policies nor the
// cluster's networks. That release answers 403 for these paths, and so does a newer peer that denies the node access.
// Only the version tells the two apart.
func PeerIsFirstRelease(ctx context.Context, c rest.Interface) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var version struct{ GitVersion string }
	b, err := c.Get().AbsPath("/version").SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(b, &version)
	}
	if err != nil {
		return false, fmt.Errorf("read the peer's version: %w", err)
	}
	return strings.HasSuffix(version.GitVersion, firstReleaseVersionSuffix), nil
}
