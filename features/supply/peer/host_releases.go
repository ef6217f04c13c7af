package peer

import "github.com/tripod-cluster/tripod/internal/host/osrelease"

// localRelease returns PRETTY_NAME from this host's os-release, or "" if it cannot be read.
func localRelease() string {
	release, _ := osrelease.Read("")
	return release.PrettyName
}

// nodeReleases returns PRETTY_NAME from the os-release of each node. Every version of noded reports it.
func (s *Server) nodeReleases() (releases []string, err error) {
	_, nodes, _, err := s.API.CachedNodesAndPods()
	for _, n := range nodes {
		releases = append(releases, n.Status.NodeInfo.OSImage)
	}
	return releases, err
}
