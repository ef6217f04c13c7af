// Package configfiles checks the API server's configuration files with the decoders and validators that upstream uses at
// startup. It contacts no server. The results depend on the process's feature gates.
package configfiles

import (
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/install"
	"k8s.io/apiserver/pkg/apis/apiserver/validation"
	auditapi "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/audit/policy"
	authenticationcel "k8s.io/apiserver/pkg/authentication/cel"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/apiserver/pkg/util/webhook"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

func newScheme() *runtime.Scheme {
	scheme := runtime.NewScheme()
	install.Install(scheme)
	return scheme
}

func decode[T runtime.Object](text []byte) (config T, _ error) {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return config, err
	}
	object, kind, err := serializer.NewCodecFactory(newScheme(), serializer.EnableStrict).UniversalDecoder().Decode(text, nil, nil)
	if runtime.IsMissingKind(err) || runtime.IsMissingVersion(err) { // These errors quote the whole file with its keys.
		return config, errors.New("apiVersion or kind is missing: check the spelling and the indentation")
	}
	if err != nil {
		return config, err
	}
	config, ok := object.(T)
	if !ok {
		return config, fmt.Errorf("the file has the wrong kind, %s", kind.Kind)
	}
	return config, nil
}

// CheckEncryption checks an EncryptionConfiguration.
func CheckEncryption(_ string, text []byte) error {
	config, err := decode[*apiserver.EncryptionConfiguration](text)
	if err != nil {
		return err
	}
	const reload = true
	var errs []error
	for _, invalid := range validation.ValidateEncryptionConfiguration(config, reload) {
		errs = append(errs, fmt.Errorf("%s: %s: %s", invalid.Field, invalid.Type, invalid.Detail)) // The value could include keys.
	}
	for _, resource := range config.Resources {
		for _, provider := range resource.Providers {
			if kms := provider.KMS; kms != nil && kms.APIVersion == "v1" && !utilfeature.DefaultFeatureGate.Enabled("KMSv1") {
				errs = append(errs, fmt.Errorf("the KMS provider %s needs apiVersion v2, or the feature gate KMSv1", kms.Name))
			}
		}
	}
	return errors.Join(errs...)
}

// CheckAuthentication checks an AuthenticationConfiguration, which may not name the issuer of ServiceAccount tokens.
func CheckAuthentication(text []byte, serviceAccountIssuer string) error {
	config, err := decode[*apiserver.AuthenticationConfiguration](text)
	if err != nil {
		return err
	}
	return validation.ValidateAuthenticationConfiguration(authenticationcel.NewDefaultCompiler(), config, []string{serviceAccountIssuer}).ToAggregate()
}

// CheckAuthorizationWebhooks checks the kubeconfig files that an AuthorizationConfiguration names.
func CheckAuthorizationWebhooks(_ string, text []byte) error {
	config, err := decode[*apiserver.AuthorizationConfiguration](text)
	if err != nil {
		return err
	}
	for _, authorizer := range config.Authorizers {
		if hook := authorizer.Webhook; hook != nil && hook.ConnectionInfo.KubeConfigFile != nil {
			if err := CheckWebhook(*hook.ConnectionInfo.KubeConfigFile, nil); err != nil {
				return fmt.Errorf("authorizer %s: %w", authorizer.Name, err)
			}
		}
	}
	return nil
}

// CheckWebhook checks a webhook's kubeconfig file, with the certificates that it names.
func CheckWebhook(path string, _ []byte) error {
	if err := checkKubeconfigLimits(path); err != nil {
		return err
	}
	config, err := webhook.LoadKubeconfig(path, nil)
	if err != nil {
		return err
	}
	_, err = rest.TLSConfigFor(config)
	return err
}

// CheckAuditPolicy checks an audit Policy.
func CheckAuditPolicy(_ string, text []byte) error {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return err
	}
	_, err := policy.LoadPolicyFromBytes(text)
	return err
}

// IgnoredInAuditPolicy reports unknown keys, which upstream only logs. A rule with a misspelled condition matches every
// request.
func IgnoredInAuditPolicy(path string) error {
	text, _ := inputlimit.File.ReadYAMLFile(path) // An unreadable file prevents the start, and is reported as that.
	_, _, err := serializer.NewCodecFactory(audit.Scheme, serializer.EnableStrict).UniversalDecoder().Decode(text, nil, &auditapi.Policy{})
	if runtime.IsStrictDecodingError(err) {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
