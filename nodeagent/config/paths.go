package config

import (
	"path/filepath"
	"strings"
)

// absolute refuses paths that lead nowhere. An empty one is the default, but for stateDir, by which the host is known.
func (c Config) absolute(bad func(key, format string, args ...any)) {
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
