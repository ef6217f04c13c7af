package config

import (
	"path/filepath"
	"strings"
)

// validatePaths rejects unusable paths. An empty path selects the default, except for stateDir, which holds the node's
// identity.
func (c Config) validatePaths(bad func(key, format string, args ...any)) {
	if c.StateDir == "" {
		bad("stateDir", "%q is not an absolute path: begin it with /", "")
	}
	for _, k := range [][2]string{{"staticPodPath", c.StaticPodPath}, {"imageCredentialProviderConfig", c.ImageCredentialProviderConfig}, {"imageCredentialProviderBinDir", c.ImageCredentialProviderBinDir}} {
		if k[1] != "" && !filepath.IsAbs(k[1]) {
			bad(k[0], "%q is not an absolute path: begin it with /", k[1])
		}
	}
	if s := strings.TrimPrefix(c.CRIEndpoint, "unix://"); s != "" && !filepath.IsAbs(s) {
		bad("criEndpoint", "%q is not the absolute path of a unix socket, such as unix:///run/containerd/containerd.sock", c.CRIEndpoint)
	}
}
