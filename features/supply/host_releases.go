package supply

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// pointReleasePattern matches a version such as Ubuntu's 24.04.2, whose last number does not change the suite.
var pointReleasePattern = regexp.MustCompile(`(\d+\.\d+)\.\d+`)

// hostReleases returns the distinct releases of the nodes and the reachable peers, as PRETTY_NAME of os-release.
func (k *Replicator) hostReleases(ctx context.Context) (releases []string, err error) {
	if k.NodeReleases != nil {
		if releases, err = k.NodeReleases(); err != nil {
			return nil, err
		}
	}
	status, err := k.Status(ctx)
	for _, p := range status.Peers {
		releases = append(releases, p.Release)
	}
	for i, name := range releases {
		releases[i] = pointReleasePattern.ReplaceAllString(name, "$1")
	}
	slices.Sort(releases)
	return slices.DeleteFunc(slices.Compact(releases), func(name string) bool { return name == "" }), err
}

// CheckSingleRelease returns an error unless all nodes and reachable peers run the same release.
func (c Client) CheckSingleRelease(ctx context.Context) error {
	releases, err := hostapi.Call(ctx, target(c), hostReleasesRoute, hostapi.None{})
	if err != nil {
		return fmt.Errorf("the hosts' releases are unknown (%w)", err)
	}
	if len(releases) > 1 {
		return fmt.Errorf("the hosts run %s", strings.Join(releases, " and "))
	}
	return nil
}
