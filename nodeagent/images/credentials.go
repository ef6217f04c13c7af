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

// credential is a login for a registry or for a path prefix within it.
type credential struct {
	auth   *runtimeapi.AuthConfig
	secret secretRef
	server string // normalized to HOST[:PORT][/PATH]

	provider string // the source, if not a pull secret; secret then identifies a ServiceAccount, or is empty for node credentials
}

// secretRef identifies a pull secret and the credential that it contained.
type secretRef struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid"`
	Hash      string `json:"hash"` // SHA-256 of the credential
}

// dockerHubHosts lists the host names of Docker Hub, the default registry. Normalized references use the first.
var dockerHubHosts = []string{"docker.io", "index.docker.io", "registry-1.docker.io"}

type dockerAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
	Auth     string `json:"auth"`
}

// userAndPassword returns the user name and password. The auth field takes precedence.
func (a dockerAuth) userAndPassword() (user, password string, err error) {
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

// credentialsForImage returns the credentials in secrets that match an image, most specific first. Malformed secrets are
// reported in err, and the valid credentials are still returned.
func credentialsForImage(secrets []*v1.Secret, image string) (found []credential, err error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return nil, fmt.Errorf("image %q: %w", image, err)
	}
	var errs []error
	for _, s := range secrets {
		source := "pull secret " + s.Namespace + "/" + s.Name
		if s.Namespace == "" { // a local file, not an API object
			source = "the node's file " + s.Name
		}
		addError := func(format string, args ...any) {
			errs = append(errs, fmt.Errorf("%s: "+format, append([]any{source}, args...)...))
		}
		servers, err := parsePullSecret(s)
		if err != nil {
			addError("%w", err)
			continue
		}
		for server, a := range servers {
			normalized := normalizeServer(server)
			if !serverMatches(normalized, reference.Domain(named), reference.Path(named)) {
				continue
			}
			user, password, err := a.userAndPassword()
			if err != nil {
				addError("server %s: %w", server, err)
				continue
			}
			sum := sha256.Sum256([]byte(user + ":" + password))
			// ServerAddress stays empty. containerd would drop the credential if it differed from the host being
			// contacted, as it does for a mirror or a server written without https://.
			found = append(found, credential{auth: &runtimeapi.AuthConfig{Username: user, Password: password},
				secret: secretRef{s.Namespace, s.Name, string(s.UID), hex.EncodeToString(sum[:])}, server: normalized})
		}
	}
	slices.SortStableFunc(found, func(a, b credential) int { return cmp.Compare(b.server, a.server) })
	return found, errors.Join(errs...)
}

// parsePullSecret returns the logins of a .dockerconfigjson or .dockercfg secret by server.
func parsePullSecret(s *v1.Secret) (map[string]dockerAuth, error) {
	var config struct {
		Auths map[string]dockerAuth `json:"auths"`
	}
	key, into := v1.DockerConfigJsonKey, any(&config)
	if len(s.Data[key]) == 0 {
		key, into = v1.DockerConfigKey, &config.Auths
	}
	if len(s.Data[key]) == 0 {
		return nil, fmt.Errorf("the secret has neither %s nor %s: create it with `kubectl create secret docker-registry`", v1.DockerConfigJsonKey, v1.DockerConfigKey)
	}
	if json.Unmarshal(bytes.TrimPrefix(s.Data[key], []byte("\ufeff")), into) != nil { // the JSON error is dropped because it may quote a password
		return nil, fmt.Errorf("%s is not a valid Docker configuration", key)
	}
	return config.Auths, nil
}

// normalizeServer converts a server key from a pull secret to HOST[:PORT][/PATH].
func normalizeServer(s string) string {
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
	if slices.Contains(dockerHubHosts, host) {
		host = dockerHubHosts[0]
	}
	return strings.TrimRight(host+"/"+rest, "/")
}

// serverMatches reports whether a server's credentials apply to an image. Wildcards in the server's host match within
// one DNS label, and its path must be a prefix of the image's path.
func serverMatches(server, host, image string) bool {
	pattern, prefix, _ := strings.Cut(server, "/")
	if pattern == dockerHubHosts[0] && slices.Contains(dockerHubHosts, host) { // normalizeServer has already replaced Docker Hub aliases in server
		host = pattern
	}
	pattern, port := splitPort(pattern)
	host, imagePort := splitPort(host)
	want, have := strings.Split(pattern, "."), strings.Split(host, ".")
	if port != imagePort || len(want) != len(have) || !strings.HasPrefix(image, prefix) {
		return false
	}
	for i := range want {
		if ok, err := path.Match(want[i], have[i]); err != nil || !ok {
			return false
		}
	}
	return true
}

// splitPort splits off the optional port and strips IPv6 brackets.
func splitPort(s string) (host, port string) {
	if h, p, err := net.SplitHostPort(s); err == nil {
		return h, p
	}
	return strings.Trim(s, "[]"), ""
}
