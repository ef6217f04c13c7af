package kubectlplugin

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// loginFile is the kubeconfig that a login changes: the first that kubectl reads, whose entries win over all others.
//
// A login names its cluster, user and context ldap:NAME@HOST:PORT, and changes no other entry.
type loginFile struct {
	path string
	// merged is what kubectl sees.
	merged clientcmdapi.Config
}

// loginSite is a cluster that may be sent a password.
type loginSite struct {
	address string
	tls     *tls.Config
	proxy   func(*http.Request) (*url.URL, error)
	// These are set from an earlier login.
	lastName, context, proxyURL string
}

func openLoginFile(source apiSource) (loginFile, error) {
	paths := slices.DeleteFunc(slices.Clone(source.kubeconfig.ConfigAccess().GetLoadingPrecedence()), func(path string) bool { return path == "" })
	if len(paths) == 0 {
		return loginFile{}, errors.New("KUBECONFIG names no file: unset it, or use --kubeconfig")
	}
	path, err := filepath.Abs(paths[0])
	if err != nil {
		return loginFile{}, err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if filepath.Dir(path) == filepath.Dir(peer.AdminKubeconfig) {
		return loginFile{}, fmt.Errorf("%s belongs to the peer: unset KUBECONFIG, or name another file with --kubeconfig", path)
	}
	f := loginFile{path: path}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(paths) == 1:
		return f, nil
	case err == nil && !info.Mode().IsRegular():
		return f, fmt.Errorf("%s is not a regular file: name another with --kubeconfig", path)
	}
	if err := source.checkLimits(); err != nil {
		return f, err
	}
	if f.merged, err = source.kubeconfig.RawConfig(); err != nil {
		return f, fmt.Errorf("load the kubeconfig: %w", err)
	}
	return f, nil
}

var caHashPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// findSite trusts only a hash, or the CAs of an earlier login. Any other context could belong to a foreign cluster,
// which must not get the password.
func (f loginFile) findSite(server, caHash, contextName string) (loginSite, error) {
	const firstLogin = "a first login needs --server and --ca-hash: ask an administrator for the command that `controld login` prints"
	if server == "" && caHash == "" {
		return f.earlierSite(cmp.Or(contextName, f.merged.CurrentContext), firstLogin)
	}
	if server == "" || caHash == "" {
		return loginSite{}, errors.New(firstLogin)
	}
	if contextName != "" {
		return loginSite{}, errors.New("--context renews an earlier login: do not combine it with --server")
	}
	if caHash = strings.ToLower(caHash); !caHashPattern.MatchString(caHash) {
		return loginSite{}, errors.New("--ca-hash must have 64 hexadecimal digits: copy it whole from the output of `controld login`")
	}
	address, err := parseServer(server)
	if err != nil {
		return loginSite{}, err
	}
	return loginSite{address: address, tls: pki.PinnedTLS(caHash, nil), proxy: http.ProxyFromEnvironment}, nil
}

func (f loginFile) earlierSite(contextName, nextStep string) (loginSite, error) {
	context := f.merged.Contexts[contextName]
	if context == nil {
		return loginSite{}, errors.New(nextStep)
	}
	cluster := f.merged.Clusters[context.Cluster]
	name, _, _ := strings.CutLast(context.AuthInfo, "@")
	name, isLogin := strings.CutPrefix(name, loginapi.Prefix)
	if !isLogin || cluster == nil || context.Cluster != context.AuthInfo {
		return loginSite{}, fmt.Errorf("the context %s is not from a login, so name one with --context; %s", contextName, nextStep)
	}
	address, err := parseServer(cluster.Server)
	if err != nil {
		return loginSite{}, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(cluster.CertificateAuthorityData) {
		return loginSite{}, fmt.Errorf("the context %s has lost its CA; %s", contextName, nextStep)
	}
	site := loginSite{
		address: address, lastName: name, context: contextName, proxyURL: cluster.ProxyURL, proxy: http.ProxyFromEnvironment,
		tls: &tls.Config{RootCAs: roots, ServerName: pki.ServerName, MinVersion: tls.VersionTLS12},
	}
	if site.proxyURL != "" {
		site.proxy = func(*http.Request) (*url.URL, error) { return url.Parse(site.proxyURL) }
	}
	return site, nil
}

// parseServer returns HOST:PORT. As for `controld kubeconfig --server`, only a URL has the default port 443.
func parseServer(server string) (string, error) {
	text, port := server, "443"
	if !strings.Contains(server, "://") {
		text, port = "https://"+server, "6443"
	}
	if net.ParseIP(server) != nil {
		return net.JoinHostPort(server, port), nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return "", errors.New("the server must be HOST, HOST:PORT or https://HOST:PORT")
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)), nil
}

// save writes a credential, and makes the file private. It reads the file again, because a prompt may have waited for long.
func (f loginFile) save(site loginSite, issued credential, namespace string) (loginResult, error) {
	config, err := readUnresolved(f.path)
	if err != nil {
		return loginResult{}, err
	}
	subject := issued.leaf.Subject
	entry := subject.CommonName + "@" + site.address
	// A context that the user has renamed or copied stays the current one.
	contextName := entry
	if earlier := f.merged.Contexts[site.context]; earlier != nil && earlier.AuthInfo == entry {
		contextName = site.context
	}
	if earlier := f.merged.Contexts[contextName]; earlier != nil {
		namespace = cmp.Or(namespace, earlier.Namespace)
	}
	config.Clusters[entry] = &clientcmdapi.Cluster{
		Server: "https://" + site.address, TLSServerName: pki.ServerName, CertificateAuthorityData: []byte(issued.Authorities), ProxyURL: site.proxyURL,
	}
	config.AuthInfos[entry] = &clientcmdapi.AuthInfo{ClientCertificateData: []byte(issued.Certificate), ClientKeyData: issued.keyPEM}
	config.Contexts[contextName] = &clientcmdapi.Context{Cluster: entry, AuthInfo: entry, Namespace: namespace}
	config.CurrentContext = contextName
	text, err := clientcmd.Write(*config)
	if err != nil {
		return loginResult{}, err
	}
	if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
		return loginResult{}, err
	}
	if err := atomicfile.Write(f.path, bytes.NewReader(text), 0o600); err != nil {
		return loginResult{}, err
	}
	groups := slices.DeleteFunc(append([]string{}, subject.Organization...), func(group string) bool { return !strings.HasPrefix(group, loginapi.Prefix) })
	slices.Sort(groups)
	return loginResult{User: subject.CommonName, Groups: groups, Expires: issued.leaf.NotAfter, Kubeconfig: f.path, Context: contextName}, nil
}

// readUnresolved keeps the relative paths of the file's other entries.
func readUnresolved(path string) (*clientcmdapi.Config, error) {
	text, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	config, err := clientcmd.Load(text)
	if err != nil {
		return nil, fmt.Errorf("load the kubeconfig %s: %w", path, err)
	}
	return config, nil
}
