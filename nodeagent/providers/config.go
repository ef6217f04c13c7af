// Package providers runs kubelet image credential provider plugins, which are executables that return registry
// credentials. It implements credentialprovider.kubelet.k8s.io and reads CredentialProviderConfig files.
package providers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	config "k8s.io/kubelet/config/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// apiVersions are the supported protocol versions. They differ only in that the first supports ServiceAccount tokens.
var apiVersions = []string{"credentialprovider.kubelet.k8s.io/v1", "credentialprovider.kubelet.k8s.io/v1beta1", "credentialprovider.kubelet.k8s.io/v1alpha1"}

// Load reads a CredentialProviderConfig file, or a directory of them. bin is the directory of the executables. An empty
// path returns no providers.
func Load(path, bin string) ([]*Provider, error) {
	if path == "" {
		return nil, nil
	}
	var out []*Provider
	for _, file := range ConfigFiles(path) {
		text, err := inputlimit.File.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var c config.CredentialProviderConfig
		if err := yamlfile.UnmarshalStrict(text, &c); err != nil {
			return nil, fmt.Errorf("%s: %w", file, yamlfile.WithWhitespaceHint(err, text))
		}
		if c.Kind != "CredentialProviderConfig" {
			return nil, fmt.Errorf("%s: its kind is %q, not CredentialProviderConfig", file, c.Kind)
		}
		for _, spec := range c.Providers {
			p := &Provider{spec: spec, executablePath: filepath.Join(bin, spec.Name), cache: map[cacheKey]cacheEntry{}}
			err := p.validate()
			if slices.ContainsFunc(out, func(o *Provider) bool { return o.spec.Name == spec.Name }) {
				err = errors.New("it is named twice")
			}
			if err != nil {
				return nil, fmt.Errorf("%s: provider %q: %w", file, spec.Name, err)
			}
			out = append(out, p)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%s names no provider", path)
	}
	return out, nil
}

// ConfigFiles returns the files that Load reads for a path.
func ConfigFiles(path string) []string {
	files := []string{path}
	if entries, err := os.ReadDir(path); err == nil {
		files = nil
		for _, e := range entries {
			if slices.Contains([]string{".json", ".yaml", ".yml"}, strings.ToLower(filepath.Ext(e.Name()))) {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
	}
	return files
}

func (p *Provider) validate() error {
	s, t := p.spec, p.spec.TokenAttributes
	switch {
	case s.Name == "" || s.Name != filepath.Base(s.Name):
		return errors.New("name must be the name of a file in imageCredentialProviderBinDir")
	case !slices.Contains(apiVersions, s.APIVersion):
		return fmt.Errorf("apiVersion must be %s", apiVersions[0])
	case len(s.MatchImages) == 0:
		return errors.New("matchImages names no registry")
	case s.DefaultCacheDuration == nil || s.DefaultCacheDuration.Duration < 0:
		return errors.New("defaultCacheDuration must be a duration such as 10m, or 0s")
	case t == nil:
	case s.APIVersion != apiVersions[0]:
		return fmt.Errorf("tokenAttributes need the apiVersion %s", apiVersions[0])
	case t.ServiceAccountTokenAudience == "" || t.RequireServiceAccount == nil ||
		t.CacheType != config.TokenServiceAccountTokenCacheType && t.CacheType != config.ServiceAccountServiceAccountTokenCacheType:
		return errors.New("tokenAttributes need serviceAccountTokenAudience, requireServiceAccount, and the cacheType Token or ServiceAccount")
	}
	_, err := exec.LookPath(p.executablePath)
	return err
}
