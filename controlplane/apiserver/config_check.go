package apiserver

import (
	"errors"
	"fmt"
	"slices"

	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	kubeoptions "k8s.io/kubernetes/pkg/kubeapiserver/options"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/configfiles"
	"github.com/tripod-cluster/tripod/controlplane/featuregates"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// ApplyFeatureGates sets the emulated version and the feature gates of the process for CheckContents. A process that
// serves must not call it.
func (o Options) ApplyFeatureGates(minor kubeversion.Minor) error {
	if err := o.ValidateGates(minor); err != nil {
		return err
	}
	if err := emulate(minor); err != nil {
		return err
	}
	o, _ = o.forVersion(minor)
	return utilfeature.DefaultMutableFeatureGate.SetFromMap(o.FeatureGates)
}

// CheckContents returns the errors that New would find in options that have passed Validate. Upstream validates files
// by the feature gates of the process, so the files are skipped if those differ from FeatureGates.
func (o Options) CheckContents() error {
	minor := kubeversion.Minor(utilfeature.DefaultMutableFeatureGate.EmulationVersion().Minor())
	if err := o.ValidateGates(minor); err != nil {
		return err
	}
	if err := o.checkFlowControl(); err != nil {
		return err
	}
	o, _ = o.forVersion(minor)
	for name, enabled := range o.FeatureGates {
		if utilfeature.DefaultFeatureGate.Enabled(featuregate.Feature(name)) != enabled {
			return nil
		}
	}
	return errors.Join(
		checkFile("encryptionConfig", o.EncryptionConfig, configfiles.CheckEncryption),
		checkFile("authenticationConfig", o.AuthenticationConfig, checkAuthentication),
		checkFile("authenticationWebhook", o.AuthenticationWebhook, configfiles.CheckWebhook),
		checkFile("authorizationConfig", o.AuthorizationConfig, configfiles.CheckAuthorizationWebhooks),
		checkFile("auditPolicy", o.AuditPolicy, configfiles.CheckAuditPolicy),
		checkFile("auditWebhook", o.AuditWebhook, configfiles.CheckWebhook),
		o.checkAdmission(),
	)
}

// CheckIgnoredGates reports the feature gates that a cluster of this version would not follow. The server starts with them.
func (o Options) CheckIgnoredGates(minor kubeversion.Minor) error {
	if len(o.FeatureGates) == 0 {
		return nil
	}
	return featuregates.Check(o.FeatureGates, Support(minor))
}

// CheckIgnored reports the parts of the files that the server would silently ignore.
func (o Options) CheckIgnored() error {
	return errors.Join(
		yamlfile.CheckFiles(o.EncryptionConfig, o.AuthenticationConfig, o.AuthenticationWebhook, o.AuthorizationConfig, o.AdmissionConfig, o.AuditPolicy, o.AuditWebhook),
		configfiles.IgnoredInAuditPolicy(o.AuditPolicy),
		configfiles.IgnoredInAdmission(o.AdmissionConfig, kubeoptions.AllOrderedPlugins),
	)
}

// NamedFiles returns the files and directories that the authorization and admission configurations name.
func (o Options) NamedFiles() []string {
	files := configfiles.FindNamedFiles(o.AuthorizationConfig, o.AdmissionConfig)
	return slices.DeleteFunc(slices.Concat(files.Kubeconfigs, files.PluginConfigs, files.StaticManifestDirs), func(path string) bool { return path == "" })
}

func checkFile(key, path string, check func(path string, text []byte) error) error {
	if path == "" {
		return nil
	}
	text, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil {
		return fmt.Errorf("%s %s: %w", key, path, yamlfile.WithWhitespaceHint(err, text))
	}
	if err := check(path, text); err != nil {
		return fmt.Errorf("%s %s: %w", key, path, yamlfile.WithWhitespaceHint(err, text))
	}
	return nil
}

func checkAuthentication(_ string, text []byte) error {
	merged, err := mergeAuthentication(text)
	if err != nil {
		return err
	}
	return configfiles.CheckAuthentication(merged, Issuer)
}

func (o Options) checkAdmission() error {
	admission := kubeoptions.NewAdmissionOptions().GenericAdmission
	admission.EnablePlugins, admission.DisablePlugins, admission.ConfigFile = o.EnableAdmissionPlugins, o.DisableAdmissionPlugins, o.AdmissionConfig
	if err := configfiles.CheckAdmission(admission); err != nil {
		return fmt.Errorf("admission plugins and admissionConfig: %w", err)
	}
	return nil
}

// checkFlowControl repeats a rule that upstream applies only to a server's complete options.
func (o Options) checkFlowControl() error {
	const api = "flowcontrol.apiserver.k8s.io/v1"
	for _, name := range []string{api, "api/ga", "api/all"} { // The most specific setting wins.
		switch enabled, set := o.RuntimeConfig[name]; {
		case enabled:
			return nil
		case set:
			return fmt.Errorf("runtimeConfig: disabling %s disables priority and fairness, which the API server needs: enable %s", name, api)
		}
	}
	return nil
}
