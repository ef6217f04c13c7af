// Package kubeconfigfile loads kubeconfig files within the input limits, which client-go's loaders lack.
package kubeconfigfile

import (
	"errors"
	"fmt"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Load reads a kubeconfig and resolves its relative paths. It also applies the limits to the certificates, keys and
// tokens that the kubeconfig names as files.
func Load(path string) (*clientcmdapi.Config, error) {
	text, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil {
		return nil, err
	}
	config, err := clientcmd.Load(text)
	if err != nil {
		return nil, fmt.Errorf("load the kubeconfig %s: %w", path, err)
	}
	for _, cluster := range config.Clusters {
		cluster.LocationOfOrigin = path
	}
	for _, user := range config.AuthInfos {
		user.LocationOfOrigin = path
	}
	if err := clientcmd.ResolveLocalPaths(config); err != nil {
		return nil, err
	}
	files := map[string]bool{}
	for _, cluster := range config.Clusters {
		files[cluster.CertificateAuthority] = true
	}
	for _, user := range config.AuthInfos {
		files[user.ClientCertificate], files[user.ClientKey], files[user.TokenFile] = true, true, true
	}
	for file := range files {
		// client-go reports an unreadable file if the chosen context needs it.
		if err := inputlimit.File.CheckFile(file); errors.Is(err, inputlimit.ErrExceeded) {
			return nil, fmt.Errorf("load the kubeconfig %s: %w", path, err)
		}
	}
	return config, nil
}

// RESTConfig returns the client configuration for the current context of a kubeconfig.
func RESTConfig(path string) (*rest.Config, error) {
	config, err := Load(path)
	if err != nil {
		return nil, err
	}
	// With the rules, an authentication provider can save a refreshed token in the file.
	rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: path}
	return clientcmd.NewNonInteractiveClientConfig(*config, "", &clientcmd.ConfigOverrides{}, rules).ClientConfig()
}
