// Package podsecurity merges the CIS profile's Pod Security defaults into an operator's admission configuration, and
// predicts which pods a configuration rejects.
package podsecurity

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	podsecurityv1 "k8s.io/pod-security-admission/admission/api/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// Plugin is the name of the admission plugin.
const Plugin = "PodSecurity"

// Config is the admission configuration of a peer with the CIS profile.
type Config struct {
	// Admission configures all plugins. Its paths are absolute, so it can be written to any directory.
	Admission apiserverv1.AdmissionConfiguration
	// PodSecurity is the part of Admission that configures Plugin.
	PodSecurity podsecurityv1.PodSecurityConfiguration
	// Overridden is set if the operator's file has an enforced default level, which the profile leaves unchanged.
	Overridden bool
}

// Merge reads the AdmissionConfiguration at the absolute path, which may be empty, and adds the profile's defaults.
func Merge(path string) (Config, error) {
	c, err := merge(path)
	if err != nil {
		return c, fmt.Errorf("add the Pod Security defaults to admissionConfig %s: %w", path, err)
	}
	return c, nil
}

// Read is like Merge for a peer without the profile: it adds no defaults.
func Read(path string) (c Config, err error) {
	if c.Admission, err = readAdmission(path); err != nil {
		return c, err
	}
	if plugin := c.plugin(); plugin.Configuration != nil {
		err = yamlfile.UnmarshalStrict(plugin.Configuration.Raw, &c.PodSecurity)
	} else if plugin.Path != "" {
		err = readYAML(plugin.Path, &c.PodSecurity)
	}
	c.Overridden = c.PodSecurity.Defaults.Enforce != ""
	return c, err
}

// plugin returns the entry of Plugin in Admission, and adds it if it is missing.
func (c *Config) plugin() *apiserverv1.AdmissionPluginConfiguration {
	i := slices.IndexFunc(c.Admission.Plugins, func(p apiserverv1.AdmissionPluginConfiguration) bool { return p.Name == Plugin })
	if i < 0 {
		i = len(c.Admission.Plugins)
		c.Admission.Plugins = append(c.Admission.Plugins, apiserverv1.AdmissionPluginConfiguration{Name: Plugin})
	}
	return &c.Admission.Plugins[i]
}

func merge(path string) (Config, error) {
	c, err := Read(path)
	if err != nil || c.Overridden {
		return c, err
	}
	plugin := c.plugin()
	addDefaults(&c.PodSecurity)
	raw, err := json.Marshal(c.PodSecurity)
	plugin.Path, plugin.Configuration = "", &runtime.Unknown{Raw: raw}
	return c, err
}

func addDefaults(c *podsecurityv1.PodSecurityConfiguration) {
	c.SetGroupVersionKind(podsecurityv1.SchemeGroupVersion.WithKind("PodSecurityConfiguration"))
	c.Defaults.Enforce = "baseline"
	c.Defaults.Warn = cmp.Or(c.Defaults.Warn, "restricted")
	c.Defaults.Audit = cmp.Or(c.Defaults.Audit, "restricted")
	if !slices.Contains(c.Exemptions.Namespaces, metav1.NamespaceSystem) {
		c.Exemptions.Namespaces = append(c.Exemptions.Namespaces, metav1.NamespaceSystem)
	}
}

func readAdmission(path string) (c apiserverv1.AdmissionConfiguration, err error) {
	const kind = "AdmissionConfiguration"
	if path == "" {
		c.SetGroupVersionKind(apiserverv1.SchemeGroupVersion.WithKind(kind))
		return c, nil
	}
	if err := readYAML(path, &c); err != nil || c.Kind != kind {
		return c, errors.Join(err, errors.New("the CIS profile needs a valid file of the kind "+kind))
	}
	for i, p := range c.Plugins {
		if p.Path != "" && !filepath.IsAbs(p.Path) {
			c.Plugins[i].Path = filepath.Join(filepath.Dir(path), p.Path)
		}
	}
	return c, nil
}

func readYAML(path string, into any) error {
	b, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return err
	}
	return yamlfile.UnmarshalStrict(b, into)
}
