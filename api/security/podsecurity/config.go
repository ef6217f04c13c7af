// Package podsecurity defines the cluster's default Pod Security level, says since when it is enforced, and predicts
// which pods it rejects.
package podsecurity

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	podsecurityv1 "k8s.io/pod-security-admission/admission/api/v1"
	"k8s.io/pod-security-admission/api"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// Plugin is the name of the admission plugin.
const Plugin = "PodSecurity"

// Config is the operator's configuration of Plugin, with the defaults of a profile.
type Config struct {
	PodSecurity podsecurityv1.PodSecurityConfiguration
	// Overridden is set if the operator's file has an enforced default level. The profile then adds nothing.
	Overridden bool
	// WarnsOnlyOfRejections is set if nobody has asked for warnings. Those of the default level then only announce that a
	// workload's pods will be rejected, so they do not apply to an exempt namespace.
	WarnsOnlyOfRejections bool
}

// Load reads the AdmissionConfiguration at the absolute path, which may be empty, and adds the profile's defaults.
// With an error, it returns those defaults alone.
func Load(path string, profile security.Profile) (Config, error) {
	own, err := readPluginConfig(path)
	if err != nil {
		return withDefaults(podsecurityv1.PodSecurityConfiguration{}, profile), fmt.Errorf("read the Pod Security settings in admissionConfig %s: %w", path, err)
	}
	return withDefaults(own, profile), nil
}

func withDefaults(own podsecurityv1.PodSecurityConfiguration, profile security.Profile) Config {
	c := Config{PodSecurity: own, Overridden: own.Defaults.Enforce != ""}
	if c.Overridden {
		return c
	}
	c.PodSecurity.SetGroupVersionKind(podsecurityv1.SchemeGroupVersion.WithKind("PodSecurityConfiguration"))
	defaults, exemptions := &c.PodSecurity.Defaults, &c.PodSecurity.Exemptions
	defaults.Enforce = string(api.LevelBaseline)
	if profile == security.CIS {
		defaults.Warn = cmp.Or(defaults.Warn, string(api.LevelRestricted))
		defaults.Audit = cmp.Or(defaults.Audit, string(api.LevelRestricted))
	}
	if defaults.Warn == "" {
		defaults.Warn, c.WarnsOnlyOfRejections = defaults.Enforce, true
	}
	if !slices.Contains(exemptions.Namespaces, metav1.NamespaceSystem) {
		exemptions.Namespaces = append(exemptions.Namespaces, metav1.NamespaceSystem)
	}
	return c
}

// Enforced returns the policy of a namespace with these labels. An invalid level counts as restricted, and an invalid
// version as the latest one.
func Enforced(c podsecurityv1.PodSecurityConfiguration, labels map[string]string) api.LevelVersion {
	level, _ := api.ParseLevel(cmp.Or(labels[api.EnforceLevelLabel], c.Defaults.Enforce, string(api.LevelPrivileged)))
	version, _ := api.ParseVersion(cmp.Or(labels[api.EnforceVersionLabel], c.Defaults.EnforceVersion))
	return api.LevelVersion{Level: level, Version: version}
}

// readPluginConfig accepts a file in upstream's legacy format, which has no entry for Plugin.
func readPluginConfig(path string) (c podsecurityv1.PodSecurityConfiguration, err error) {
	if path == "" {
		return c, nil
	}
	text, err := inputlimit.File.ReadFile(path)
	if err != nil {
		return c, err
	}
	var admission apiserverv1.AdmissionConfiguration
	if err := yamlfile.Unmarshal(text, &admission); err != nil {
		return c, err
	}
	i := slices.IndexFunc(admission.Plugins, func(p apiserverv1.AdmissionPluginConfiguration) bool { return p.Name == Plugin })
	if i < 0 {
		return c, nil
	}
	switch entry := admission.Plugins[i]; {
	case entry.Configuration != nil:
		text = entry.Configuration.Raw
	case entry.Path == "":
		return c, nil
	case filepath.IsAbs(entry.Path):
		text, err = inputlimit.File.ReadFile(entry.Path)
	default:
		text, err = inputlimit.File.ReadFile(filepath.Join(filepath.Dir(path), entry.Path))
	}
	if err != nil {
		return c, err
	}
	err = yamlfile.UnmarshalStrict(text, &c)
	return c, err
}
