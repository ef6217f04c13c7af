package images

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// credential is one that a pull secret has for a registry, or for a part of it.
type credential struct {
	auth   *runtimeapi.AuthConfig
	secret secretRef
	server string // as matched: HOST[:PORT][/PATH]

	provider string // who gave it, if no secret did; secret is then a ServiceAccount, or empty for the node's own
}

// secretRef says which secret had a credential, and which one that was.
type secretRef struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
	Hash      string `json:"hash"` // of the credential
}

// dockerHub are the names of Docker's own registry, which is also what an image
// without a registry means. The first is that of references.
var dockerHub = []string{"docker.io", "index.docker.io", "registry-1.docker.io"}

type dockerAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
	Auth     string `json:"auth"`
}

// login is the user and the password: those in auth, where there is one.
func (a dockerAuth) login() (user, password string, err error) {
	field := strings.TrimRight(strings.TrimSpace(a.Auth), "=")
	if field == "" {
		return a.Username, a.Password, nil
	}
	b, err := base64.RawStdEncoding.DecodeString(field)
	if err != nil {
		return "", "", errors.New("auth is not in base64")
	}
	user, password, ok := strings.Cut(string(b), ":")
	if !ok {
		return "", "", errors.New("auth is not USER:PASSWORD in base64")
	}
	return user, password, nil
}

// credentials are those in pull secrets for an image, the most specific first. What
// cannot be read of the secrets is in err, beside the others.
func credentials(secrets []*v1.Secret, image string) (found []credential, err error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil, fmt.Errorf("image %q: %w", image, err)
	}
	var errs []error
	for _, s := range secrets {
		source := "pull secret " + s.Namespace + "/" + s.Name
		if s.Namespace == "" { // none of the API
			source = "the node's file " + s.Name
		}
		bad := func(format string, args ...any) {
			errs = append(errs, fmt.Errorf("%s: "+format, append([]any{source}, args...)...))
		}
		servers, err := serversOf(s)
		if err != nil {
			bad("%w", err)
			continue
		}
		for server, a := range servers {
			where := serverOf(server)
			if !covers(where, reference.Domain(named), reference.Path(named)) {
				continue
			}
			user, password, err := a.login()
			if err != nil {
				bad("server %s: %w", server, err)
				continue
			}
			sum := sha256.Sum256([]byte(user + ":" + password))
			// No server address: containerd would compare it with the host that it
			// asks, and a mirror, or a server written without https://, is another.
			found = append(found, credential{auth: &runtimeapi.AuthConfig{Username: user, Password: password},
				secret: secretRef{s.Namespace, s.Name, string(s.UID), hex.EncodeToString(sum[:])}, server: where})
		}
	}
	slices.SortStableFunc(found, func(a, b credential) int { return cmp.Compare(b.server, a.server) })
	return found, errors.Join(errs...)
}

// serversOf reads a pull secret of either kind.
func serversOf(s *v1.Secret) (map[string]dockerAuth, error) {
	var config struct {
		Auths map[string]dockerAuth `json:"auths"`
	}
	key, into := v1.DockerConfigJsonKey, any(&config)
	if len(s.Data[key]) == 0 {
		key, into = v1.DockerConfigKey, &config.Auths
	}
	if len(s.Data[key]) == 0 {
		return nil, fmt.Errorf("it has neither %s nor %s: make it with `kubectl create secret docker-registry`", v1.DockerConfigJsonKey, v1.DockerConfigKey)
	}
	if json.Unmarshal(bytes.TrimPrefix(s.Data[key], []byte("\ufeff")), into) != nil { // whose error may quote a secret
		return nil, fmt.Errorf("%s is not a configuration of docker's", key)
	}
	return config.Auths, nil
}

// serverOf brings a server as secrets spell it to HOST[:PORT][/PATH].
func serverOf(s string) string {
	s = strings.TrimSpace(s)
	s = strings.TrimPrefix(strings.TrimPrefix(s, "https://"), "http://")
	host, rest, _ := strings.Cut(s, "/")
	rest += "/"
	for _, api := range []string{"v1/", "v2/"} { // https://index.docker.io/v1/ is the whole registry
		if after, ok := strings.CutPrefix(rest, api); ok {
			rest = after
			break
		}
	}
	if slices.Contains(dockerHub, host) {
		host = dockerHub[0]
	}
	return strings.TrimRight(host+"/"+rest, "/")
}

// covers says whether a server's credentials are for an image: its host may have
// wildcards, each within one part of the name, and its path begins the image's.
func covers(server, host, image string) bool {
	pattern, prefix, _ := strings.Cut(server, "/")
	if pattern == dockerHub[0] && slices.Contains(dockerHub, host) { // serverOf has replaced the other names in server
		host = pattern
	}
	pattern, port := splitPort(pattern)
	host, asked := splitPort(host)
	want, have := strings.Split(pattern, "."), strings.Split(host, ".")
	if port != asked || len(want) != len(have) || !strings.HasPrefix(image, prefix) {
		return false
	}
	for i := range want {
		if ok, err := path.Match(want[i], have[i]); err != nil || !ok {
			return false
		}
	}
	return true
}

// splitPort takes the port, if there is one, and the brackets of IPv6 off a host.
func splitPort(s string) (host, port string) {
	if h, p, err := net.SplitHostPort(s); err == nil {
		return h, p
	}
	return strings.Trim(s, "[]"), ""
}
