package apiserver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	kubeoptions "k8s.io/kubernetes/pkg/kubeapiserver/options"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestCheckContents_EveryAdmissionPluginWithoutConfiguration(t *testing.T) {
	for _, name := range kubeoptions.AllOrderedPlugins {
		wantErr := name == "ImagePolicyWebhook" || name == "EventRateLimit"
		if err := (Options{EnableAdmissionPlugins: []string{name}}).CheckContents(); (err != nil) != wantErr {
			t.Errorf("%s: got %v, want an error: %t", name, err, wantErr)
		}
	}
}

func writeConfigFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// admissionOptions returns options whose admission configuration has the one entry.
func admissionOptions(t *testing.T, entry string) Options {
	t.Helper()
	text := "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins: [" + entry + "]\n"
	return Options{AdmissionConfig: writeConfigFile(t, filepath.Join(t.TempDir(), "admission.yaml"), text)}
}

func TestValidate_RefusesFilesPastALimit(t *testing.T) {
	for name, options := range map[string]func(path string) Options{
		"encryption":             func(path string) Options { return Options{EncryptionConfig: path} },
		"authentication":         func(path string) Options { return Options{AuthenticationConfig: path} },
		"authentication webhook": func(path string) Options { return Options{AuthenticationWebhook: path} },
		"authorization":          func(path string) Options { return Options{AuthorizationConfig: path} },
		"admission":              func(path string) Options { return Options{AdmissionConfig: path} },
		"audit policy":           func(path string) Options { return Options{AuditPolicy: path} },
		"audit webhook":          func(path string) Options { return Options{AuditWebhook: path} },
		"plugin's file":          func(path string) Options { return admissionOptions(t, "{name: PodSecurity, path: "+path+"}") },
		"plugin's kubeconfig": func(path string) Options {
			return admissionOptions(t, "{name: ValidatingAdmissionWebhook, configuration: {kubeConfigFile: "+path+"}}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			testyaml.WantFilesRefused(t, func(path string) error {
				o := options(path)
				return errors.Join(o.Validate(), o.CheckIgnored())
			})
		})
	}
}

func TestCheckContents_LoadsStaticAdmissionManifests(t *testing.T) {
	for plugin, kind := range StaticManifestPlugins {
		dir := t.TempDir()
		o := admissionOptions(t, fmt.Sprintf(StaticManifestEntry, plugin, kind, dir))
		if err := o.CheckContents(); err != nil {
			t.Errorf("%s without manifests: got %v, want no error", plugin, err)
		}
		for text, want := range map[string]string{"apiVersion: v1\nkind: Misspelled\n": "Misspelled", testyaml.Aliases(): testyaml.Expands} {
			writeConfigFile(t, filepath.Join(dir, "a.yaml"), text)
			if err := o.CheckContents(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %.300v, want an error with %q", plugin, err, want)
			}
		}
	}
}

func TestNamedFiles_ListsThePathsInTheAdmissionConfiguration(t *testing.T) {
	o := admissionOptions(t, "{name: PodSecurity, path: /a}, {name: MutatingAdmissionWebhook, configuration: {kubeConfigFile: /b, staticManifestsDir: /c}}")
	if got, want := o.NamedFiles(), []string{"/b", "/a", "/c"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
