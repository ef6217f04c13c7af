package configfiles

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/server/options"
	policyloader "k8s.io/kubernetes/pkg/admission/plugin/policy/manifest/loader"
	webhookloader "k8s.io/kubernetes/pkg/admission/plugin/webhook/manifest/loader"
	"k8s.io/pod-security-admission/admission/api/load"
	"k8s.io/pod-security-admission/admission/api/validation"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// CheckAdmission creates each plugin that is explicitly enabled, or is enabled by default and has a configuration.
func CheckAdmission(o *options.AdmissionOptions) error {
	if _, err := admission.ReadAdmissionConfiguration(o.RecommendedPluginOrder, o.ConfigFile, newScheme()); err != nil {
		return err
	}
	entries := admissionEntries(o.ConfigFile)
	errs := o.Validate()
	for _, name := range o.RecommendedPluginOrder {
		explicit := slices.Contains(o.EnablePlugins, name)
		if !explicit && (o.DefaultOffPlugins.Has(name) || slices.Contains(o.DisablePlugins, name)) {
			continue
		}
		var config io.Reader
		var staticManifests string
		if i := slices.IndexFunc(entries, func(e apiserver.AdmissionPluginConfiguration) bool { return e.Name == name }); i >= 0 {
			var err error
			if config, err = readPluginConfig(entries[i]); err != nil {
				errs = append(errs, err)
				continue
			}
			staticManifests = readPluginPaths(entries[i]).StaticManifestsDir
		}
		if explicit || config != nil {
			if err := checkPlugin(o.Plugins, name, config); err != nil {
				errs = append(errs, err)
				continue
			}
		}
		if err := checkStaticManifests(name, staticManifests); err != nil {
			errs = append(errs, fmt.Errorf("plugin %s: staticManifestsDir %s: %w", name, staticManifests, err))
		}
	}
	return errors.Join(errs...)
}

// checkStaticManifests loads the directory as the plugin does when the server starts.
func checkStaticManifests(plugin, dir string) (err error) {
	if dir == "" {
		return nil
	}
	if err := checkStaticManifestLimits(dir); err != nil {
		return err
	}
	switch plugin {
	case "ValidatingAdmissionWebhook":
		_, err = webhookloader.LoadValidatingManifests(dir)
	case "MutatingAdmissionWebhook":
		_, err = webhookloader.LoadMutatingManifests(dir)
	case "ValidatingAdmissionPolicy":
		_, err = policyloader.LoadValidatingManifestsFromDirectory(dir)
	case "MutatingAdmissionPolicy":
		_, err = policyloader.LoadMutatingManifestsFromDirectory(dir)
	}
	return err
}

// admissionEntries returns the entries of a valid admission configuration, with their paths resolved.
func admissionEntries(path string) []apiserver.AdmissionPluginConfiguration {
	text, _ := inputlimit.File.ReadYAMLFile(path)
	config, err := decode[*apiserver.AdmissionConfiguration](text)
	if err != nil { // In the legacy format, the file itself configures these plugins.
		return []apiserver.AdmissionPluginConfiguration{{Name: "ImagePolicyWebhook", Path: path}, {Name: "PodNodeSelector", Path: path}}
	}
	for i, entry := range config.Plugins {
		if entry.Path != "" && !filepath.IsAbs(entry.Path) {
			config.Plugins[i].Path = filepath.Join(filepath.Dir(path), entry.Path)
		}
	}
	return config.Plugins
}

// readPluginConfig reads a plugin's own file itself, because upstream ends the process if that file is unreadable.
func readPluginConfig(entry apiserver.AdmissionPluginConfiguration) (io.Reader, error) {
	if entry.Configuration != nil || entry.Path == "" {
		return admission.GetAdmissionPluginConfigurationFor(entry)
	}
	text, err := inputlimit.File.ReadYAMLFile(entry.Path)
	return bytes.NewReader(text), err
}

// creationRecorder is a plugin initializer that only records the plugin, which has accepted its configuration.
type creationRecorder struct{ created admission.Interface }

func (r *creationRecorder) Initialize(plugin admission.Interface) { r.created = plugin }

// createPlugin returns a plugin that is not initialized.
func createPlugin(plugins *admission.Plugins, name string, config io.Reader) (admission.Interface, error) {
	var recorder creationRecorder
	if _, err := plugins.InitPlugin(name, config, &recorder); recorder.created == nil {
		return nil, err
	}
	return recorder.created, nil // A later error only says that the plugin has no clients.
}

// ReplaceConfig returns a registry of the same plugins, in which one plugin gets config instead of its entry in the file.
func ReplaceConfig(plugins *admission.Plugins, plugin string, config []byte) *admission.Plugins {
	replaced := admission.NewPlugins()
	for _, name := range plugins.Registered() {
		replaced.Register(name, func(entry io.Reader) (admission.Interface, error) {
			if name == plugin {
				entry = bytes.NewReader(config)
			}
			return createPlugin(plugins, name, entry)
		})
	}
	return replaced
}

func checkPlugin(plugins *admission.Plugins, name string, config io.Reader) error {
	if name == "PodSecurity" { // This plugin validates its configuration only once it has clients.
		loaded, err := load.LoadFromReader(config)
		if err != nil {
			return fmt.Errorf("plugin %s: %w", name, err)
		}
		return validation.ValidatePodSecurityConfiguration(loaded).ToAggregate()
	}
	_, err := createPlugin(plugins, name, config)
	return err
}

// IgnoredInAdmission reports entries for unknown or repeated plugins, and ignored text in the plugins' own files.
func IgnoredInAdmission(path string, knownPlugins []string) error {
	var errs []error
	seen := map[string]bool{}
	for _, plugin := range admissionEntries(path) {
		switch {
		case !slices.Contains(knownPlugins, plugin.Name):
			errs = append(errs, fmt.Errorf("%s: there is no admission plugin %q: correct or remove its entry", path, plugin.Name))
		case seen[plugin.Name]:
			errs = append(errs, fmt.Errorf("%s: only the first entry for %s is used: merge its entries", path, plugin.Name))
		case plugin.Path != path:
			errs = append(errs, yamlfile.CheckFiles(plugin.Path))
		}
		seen[plugin.Name] = true
	}
	return errors.Join(errs...)
}
