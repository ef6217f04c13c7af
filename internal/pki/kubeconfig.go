package pki

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"time"
)

// AdminKubeconfig makes a kubeconfig of the group system:masters for an operator
// called user, towards server (an https URL). It holds a private key: write it
// 0600. It is JSON, which is YAML too: programs read the file on each peer as that.
func AdminKubeconfig(ca *Authority, server, user string, now time.Time) ([]byte, error) {
	return JSONKubeconfig(ca, server, user, []string{"system:masters"}, now)
}

// JSONKubeconfig is like AdminKubeconfig for a user in the given groups.
func JSONKubeconfig(ca *Authority, server, user string, groups []string, now time.Time) ([]byte, error) {
	cert, key, err := ca.Issue(Leaf{CommonName: user, Organizations: groups, Client: true}, now)
	if err != nil {
		return nil, err
	}
	type m = map[string]any
	b, err := json.MarshalIndent(m{
		"apiVersion": "v1", "kind": "Config", "current-context": user + "@tripod",
		"clusters": []m{{"name": "tripod", "cluster": m{"server": server, "certificate-authority-data": ca.TrustPEM(), "tls-server-name": ServerName}}},
		"users":    []m{{"name": user, "user": m{"client-certificate-data": cert, "client-key-data": key}}},
		"contexts": []m{{"name": user + "@tripod", "context": m{"cluster": "tripod", "user": user}}},
	}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode kubeconfig: %w", err)
	}
	return append(b, '\n'), nil
}

// Kubeconfig writes a kubeconfig with one cluster, one user and one context, as YAML
// for people to read and edit. The certificate is verified against the name
// `kubernetes`, which every peer's serving certificate carries, so that server can be
// any address of any peer.
func Kubeconfig(cluster, server, user string, caPEM, certPEM, keyPEM []byte) ([]byte, error) {
	var b bytes.Buffer
	data := base64.StdEncoding.EncodeToString
	fmt.Fprintf(&b, `apiVersion: v1
kind: Config
current-context: %[4]s
contexts:
- name: %[4]s
  context:
    cluster: %[1]s
    user: %[3]s
clusters:
- name: %[1]s
  cluster:
    server: %[2]s
    tls-server-name: %[5]s
    certificate-authority-data: %[6]s
users:
- name: %[3]s
  user:
    client-certificate-data: %[7]s
    client-key-data: %[8]s
`, scalar(cluster), scalar(server), scalar(user), scalar(user+"@"+cluster), ServerName, data(caPEM), data(certPEM), data(keyPEM))
	return b.Bytes(), nil
}

// plain is what YAML takes for a string without quotes, whatever follows.
var plain = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_./@-]*$|^https://[A-Za-z0-9.:\[\]-]+$`)

// scalar writes a string as YAML does, in quotes where it could mean something else.
func scalar(s string) string {
	switch s {
	case "y", "Y", "n", "N", "yes", "Yes", "YES", "no", "No", "NO", "on", "On", "ON", "off", "Off", "OFF",
		"true", "True", "TRUE", "false", "False", "FALSE", "null", "Null", "NULL":
	default:
		if plain.MatchString(s) {
			return s
		}
	}
	b, err := json.Marshal(s) // every JSON string is one of YAML
	if err != nil {
		return `""` // strings always encode
	}
	return string(b)
}
