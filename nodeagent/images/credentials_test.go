package images

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// pullSecret builds a secret in kubectl's format from alternating servers and user names.
func pullSecret(name string, servers ...string) *v1.Secret {
	var auths []string
	for i := 0; i < len(servers); i += 2 {
		auths = append(auths, fmt.Sprintf(`%q:{"username":%q,"password":"p","auth":%q}`, servers[i], servers[i+1], base64.StdEncoding.EncodeToString([]byte(servers[i+1]+":p"))))
	}
	return &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "team", Name: name, UID: types.UID("uid of " + name)}, Type: v1.SecretTypeDockerConfigJson,
		Data: map[string][]byte{v1.DockerConfigJsonKey: []byte(`{"auths":{` + strings.Join(auths, ",") + `}}`)}}
}

func TestCredentials_RegistryMatching(t *testing.T) {
	for _, c := range []struct {
		server, image string
		want          bool
	}{
		{"registry.example", "registry.example/team/x:1", true},
		{"registry.example:5000", "registry.example:5000/x:1", true},
		{"https://registry.example:5000", "registry.example:5000/x:1", true},
		{"http://registry.example/", "registry.example/x:1", true},
		{" registry.example ", "registry.example/x", true},
		{"https://registry.example/v1/", "registry.example/team/x:1", true},
		{"https://registry.example/v2", "registry.example/team/x:1", true},
		{"registry.example/team", "registry.example/team/x:1", true},
		{"https://registry.example/v2/team", "registry.example/team/x:1", true},
		{"registry.example/team", "registry.example/other/x:1", false},
		{"*.registry.example", "eu.registry.example/x@sha256:" + strings.Repeat("0", 64), true},
		{"*.registry.example", "registry.example/x", false},
		{"*.example", "eu.registry.example/x", false},
		{"reg*.example:5000", "registry.example:5000/x", true},
		{"registry.example", "registry.example:5000/x:1", false},
		{"registry.example:5000", "registry.example/x:1", false},
		{"a.example", "b.example/x:1", false},
		{"10.0.0.1:5000", "10.0.0.1:5000/x:1", true},
		{"[2001:db8::1]:5000", "[2001:db8::1]:5000/x:1", true},
		{"localhost:5000", "localhost:5000/x", true},
		{"https://index.docker.io/v1/", "nginx", true}, // what kubectl writes without --docker-server
		{"index.docker.io", "docker.io/library/nginx:1", true},
		{"docker.io", "team/x:1", true},
		{"docker.io", "registry.example/x:1", false},
		{"https://index.docker.io/v1/", "registry.example/x:1", false},
	} {
		got, err := credentialsForImage([]*v1.Secret{pullSecret("s", c.server, "u")}, c.image)
		if err != nil || len(got) > 1 || (len(got) == 1) != c.want {
			t.Errorf("server %s, image %s: got %v, %v; want match = %t", c.server, c.image, got, err, c.want)
			continue
		}
		// containerd drops credentials whose server address is not exactly the host that it contacts.
		if c.want && (got[0].auth.Username != "u" || got[0].auth.Password != "p" || got[0].auth.ServerAddress != "") {
			t.Errorf("server %s, image %s: got %v, want u:p without a server address", c.server, c.image, got[0].auth)
		}
	}
}

func TestCredentials_MostSpecificFirst(t *testing.T) {
	s := pullSecret("s", "registry.example", "all", "registry.example/team/x", "image", "registry.example/team", "team", "*.example", "any")
	got, err := credentialsForImage([]*v1.Secret{s}, "registry.example/team/x:1")
	if err != nil {
		t.Fatal(err)
	}
	var users []string
	for _, c := range got {
		users = append(users, c.auth.Username)
	}
	if s := strings.Join(users, " "); s != "image team all any" {
		t.Errorf("got order %s, want image team all any", s)
	}
}

func TestCredentials_SecretFormats(t *testing.T) {
	for name, c := range map[string]struct{ key, data, want string }{
		"user and password":            {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"username":"u","password":"a:b"}}}`, ""},
		"auth alone":                   {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"auth":"dTphOmI="}}}`, ""},
		"auth without padding":         {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"auth":"dTphOmI"}}}`, ""},
		"auth with a trailing newline": {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"auth":"dTphOmI=\r\n"}}}`, ""},
		"legacy .dockercfg":            {v1.DockerConfigKey, `{"r.example":{"auth":"dTphOmI="}}`, ""},
		"auth with invalid base64":     {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"auth":"u:p"}}}`, "pull secret ns/s: server r.example: auth is not in base64"},
		"auth without a password":      {v1.DockerConfigJsonKey, `{"auths":{"r.example":{"auth":"dQ=="}}}`, "USER:PASSWORD"},
		"wrong JSON type":              {v1.DockerConfigJsonKey, `["hunter2"]`, "not a valid Docker configuration"},
		"not a pull secret":            {"password", `hunter2`, "neither .dockerconfigjson nor .dockercfg"},
	} {
		s := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "s"}, Data: map[string][]byte{c.key: []byte(c.data)}}
		got, err := credentialsForImage([]*v1.Secret{s}, "r.example/x")
		switch {
		case c.want == "" && (err != nil || len(got) != 1 || got[0].auth.Username != "u" || got[0].auth.Password != "a:b"):
			t.Errorf("%s: got %v, %v; want user u with password a:b", name, got, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
