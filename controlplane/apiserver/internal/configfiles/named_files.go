package configfiles

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/apis/apiserver"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
)

// NamedFiles are the paths that the authorization and admission configurations name.
type NamedFiles struct{ Kubeconfigs, PluginConfigs, StaticManifestDirs []string }

// FindNamedFiles skips a configuration that is unreadable or invalid. The result may contain empty paths.
func FindNamedFiles(authorization, admission string) (files NamedFiles) {
	text, _ := inputlimit.File.ReadFile(authorization) // Empty text does not decode.
	if config, err := decode[*apiserver.AuthorizationConfiguration](text); err == nil {
		for _, authorizer := range config.Authorizers {
			if hook := authorizer.Webhook; hook != nil && hook.ConnectionInfo.KubeConfigFile != nil {
				files.Kubeconfigs = append(files.Kubeconfigs, *hook.ConnectionInfo.KubeConfigFile)
			}
		}
	}
	for _, entry := range admissionEntries(admission) {
		if entry.Configuration == nil && entry.Path != admission {
			files.PluginConfigs = append(files.PluginConfigs, entry.Path)
		}
		paths := readPluginPaths(entry)
		files.Kubeconfigs = append(files.Kubeconfigs, paths.KubeConfigFile, paths.ImagePolicy.KubeConfigFile)
		files.StaticManifestDirs = append(files.StaticManifestDirs, paths.StaticManifestsDir)
	}
	return files
}

// CheckLimits applies the input limits to the files. Upstream reads them without limits, and reports everything else
// that is wrong with them.
func (f NamedFiles) CheckLimits() error {
	var errs []error
	for _, path := range f.Kubeconfigs {
		errs = append(errs, checkKubeconfigLimits(path))
	}
	for _, path := range f.PluginConfigs {
		errs = append(errs, onlyExceeded(inputlimit.File.CheckYAMLFile(path)))
	}
	for _, dir := range f.StaticManifestDirs {
		errs = append(errs, checkStaticManifestLimits(dir))
	}
	return errors.Join(errs...)
}

// pluginPaths has the keys with which the admission plugins' configurations name further files.
type pluginPaths struct {
	KubeConfigFile     string
	StaticManifestsDir string
	ImagePolicy        struct{ KubeConfigFile string }
}

// readPluginPaths returns no paths for a configuration that is invalid, which its plugin reports.
func readPluginPaths(entry apiserver.AdmissionPluginConfiguration) (paths pluginPaths) {
	config, err := readPluginConfig(entry)
	if err != nil || config == nil {
		return pluginPaths{}
	}
	text, err := io.ReadAll(config)
	if err != nil || yamlfile.Unmarshal(text, &paths) != nil {
		return pluginPaths{}
	}
	return paths
}

func checkKubeconfigLimits(path string) error {
	if err := inputlimit.File.CheckFile(path); err != nil { // It also refuses a pipe, which Load would empty.
		return onlyExceeded(err)
	}
	_, err := kubeconfigfile.Load(path)
	return onlyExceeded(err)
}

func checkStaticManifestLimits(dir string) error {
	entries, _ := os.ReadDir(dir) // The plugin reports an unreadable directory.
	for _, entry := range entries {
		if !slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(entry.Name()))) {
			continue
		}
		if err := onlyExceeded(inputlimit.File.CheckYAMLFile(filepath.Join(dir, entry.Name()))); err != nil {
			return fmt.Errorf("staticManifestsDir: %w", err)
		}
	}
	return nil
}

func onlyExceeded(err error) error {
	if errors.Is(err, inputlimit.ErrExceeded) {
		return err
	}
	return nil
}
