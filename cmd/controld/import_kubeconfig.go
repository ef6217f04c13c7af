package main

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
)

// connectToOldCluster connects with a context of a kubeconfig file. An empty name stands for the current context.
func connectToOldCluster(path, contextName string) (*restore.ImportSource, error) {
	config, err := oldClusterConfig(path, contextName)
	if err != nil {
		return nil, fmt.Errorf("read the old cluster's kubeconfig %s: %w", path, err)
	}
	old, err := restore.ConnectReadOnly(config)
	if errors.As(err, new(*tls.CertificateVerificationError)) && isLoopbackServer(config.Host) {
		return nil, fmt.Errorf("the server %s in %s is this host, and its certificate is not the old cluster's: "+
			"set server to the address of a host of the old control plane", config.Host, path)
	}
	return old, err
}

func oldClusterConfig(path, contextName string) (*rest.Config, error) {
	file, err := kubeconfigfile.Load(path)
	if err != nil {
		return nil, err
	}
	contextName, err = chooseContext(file, contextName)
	if err != nil {
		return nil, err
	}
	chosen := file.Contexts[contextName]
	cluster, user := file.Clusters[chosen.Cluster], file.AuthInfos[chosen.AuthInfo]
	switch {
	case cluster == nil:
		return nil, fmt.Errorf("context %q names the cluster %q, which the file lacks: correct it, or choose another with --context",
			contextName, chosen.Cluster)
	case cluster.Server == "":
		return nil, fmt.Errorf("cluster %q has no server: set it to the address of the old API server", chosen.Cluster)
	case user == nil && chosen.AuthInfo != "":
		return nil, fmt.Errorf("context %q names the user %q, which the file lacks: correct it, or choose another with --context",
			contextName, chosen.AuthInfo)
	case isRedacted(cluster, user):
		return nil, errors.New("its certificates or credentials were omitted: save it again with `kubectl config view --raw --flatten`")
	}
	return clientcmd.NewNonInteractiveClientConfig(*file, contextName, &clientcmd.ConfigOverrides{}, nil).ClientConfig()
}

func chooseContext(file *clientcmdapi.Config, name string) (string, error) {
	names := slices.Sorted(maps.Keys(file.Contexts))
	if name == "" {
		name = file.CurrentContext
	}
	switch {
	case len(names) == 0:
		return "", errors.New("it has no context: copy the administrator's kubeconfig from the old cluster")
	case name == "" && len(names) == 1:
		return names[0], nil
	case name == "":
		return "", fmt.Errorf("it has no current-context: add --context with one of %s", strings.Join(names, ", "))
	case file.Contexts[name] == nil:
		return "", fmt.Errorf("it has no context %q: add --context with one of %s", name, strings.Join(names, ", "))
	}
	return name, nil
}

// isRedacted reports whether the entries have the placeholders that `kubectl config view` prints. user may be nil.
func isRedacted(cluster *clientcmdapi.Cluster, user *clientcmdapi.AuthInfo) bool {
	data := [][]byte{cluster.CertificateAuthorityData}
	if user != nil {
		if user.Token == "REDACTED" || user.Password == "REDACTED" {
			return true
		}
		data = append(data, user.ClientCertificateData, user.ClientKeyData)
	}
	return slices.ContainsFunc(data, func(decoded []byte) bool {
		written := base64.StdEncoding.EncodeToString(decoded)
		return written == "DATA+OMITTED" || written == "REDACTED"
	})
}

func isLoopbackServer(server string) bool {
	address, err := url.Parse(server)
	if err != nil {
		return false
	}
	return address.Hostname() == "localhost" || net.ParseIP(address.Hostname()).IsLoopback()
}
