// Package providers asks credential providers for the logins of registries: programs of the host, by kubelet's protocol
// (credentialprovider.kubelet.k8s.io) and its file CredentialProviderConfig.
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
	"sigs.k8s.io/yaml"
)

// versions of the protocol. Their messages are the same, but that only the first knows tokens.
var versions = []string{"credentialprovider.kubelet.k8s.io/v1", "credentialprovider.kubelet.k8s.io/v1beta1", "credentialprovider.kubelet.k8s.io/v1alpha1"}

// Load reads a file of providers, or a directory of such files, whose programs are in bin. Without a path there are none.
func Load(path, bin string) ([]*Provider, error) {
	if path == "" {
		return nil, nil
	}
	files := []string{path}
	if entries, err := os.ReadDir(path); err == nil {
		files = nil
		for _, e := range entries {
			if slices.Contains([]string{".json", ".yaml", ".yml"}, strings.ToLower(filepath.Ext(e.Name()))) {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
	}
	var out []*Provider
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		var c config.CredentialProviderConfig
		if err := yaml.UnmarshalStrict(text, &c); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if c.Kind != "CredentialProviderConfig" {
			return nil, fmt.Errorf("%s: its kind is %q, not CredentialProviderConfig", file, c.Kind)
		}
		for _, spec := range c.Providers {
			p := &Provider{spec: spec, program: filepath.Join(bin, spec.Name), answers: map[question]answer{}}
			err := p.check()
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

func (p *Provider) check() error {
	s, t := p.spec, p.spec.TokenAttributes
	switch {
	case s.Name == "" || s.Name != filepath.Base(s.Name):
		return errors.New("name must be that of a file in imageCredentialProviderBinDir")
	case !slices.Contains(versions, s.APIVersion):
		return fmt.Errorf("apiVersion must be %s", versions[0])
	case len(s.MatchImages) == 0:
		return errors.New("matchImages names no registry")
	case s.DefaultCacheDuration == nil || s.DefaultCacheDuration.Duration < 0:
		return errors.New("defaultCacheDuration must be a time such as 10m, or 0s")
	case t == nil:
	case s.APIVersion != versions[0]:
		return fmt.Errorf("tokenAttributes need the apiVersion %s", versions[0])
	case t.ServiceAccountTokenAudience == "" || t.RequireServiceAccount == nil ||
		t.CacheType != config.TokenServiceAccountTokenCacheType && t.CacheType != config.ServiceAccountServiceAccountTokenCacheType:
		return errors.New("tokenAttributes need serviceAccountTokenAudience, requireServiceAccount, and the cacheType Token or ServiceAccount")
	}
	_, err := exec.LookPath(p.program)
	return err
}
