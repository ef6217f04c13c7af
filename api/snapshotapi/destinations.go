package snapshotapi

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
)

// S3Config is a bucket of an S3-compatible object store. The zero value is none.
type S3Config struct {
	// Endpoint is the URL of an S3-compatible object store, as `https://HOST` or `https://HOST:PORT`. With `http://`,
	// snapshots are sent unencrypted.
	Endpoint string `json:"endpoint,omitempty"`
	// Bucket is the name of the bucket.
	Bucket string `json:"bucket,omitempty"`
	// Prefix is an optional prefix for the object names, such as `cluster-a/`.
	Prefix string `json:"prefix,omitempty"`
	// Region is the bucket's region, and is optional.
	Region string `json:"region,omitempty"`
	// CAFile is the path of the CA certificate for the server. Empty uses the system's CAs.
	CAFile string `json:"caFile,omitempty" file:"plain"`
	// AccessKeyFile is the path of a file with the access key.
	AccessKeyFile string `json:"accessKeyFile,omitempty" file:"secret"`
	// SecretKeyFile is the path of a file with the secret key.
	SecretKeyFile string `json:"secretKeyFile,omitempty" file:"secret"`
}

// Set tells whether there is one.
func (c S3Config) Set() bool { return c != S3Config{} }

// Validate checks what can be checked without the files and the network.
func (c S3Config) Validate() error {
	if !c.Set() {
		return nil
	}
	u, err := url.Parse(c.Endpoint)
	switch {
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || strings.Trim(u.Path, "/") != "" || u.User != nil:
		if strings.ContainsAny(c.Endpoint, "@?") { // not quoted: a key may be in it
			return errors.New("endpoint: only https://HOST:PORT is allowed; put credentials in accessKeyFile and secretKeyFile")
		}
		return fmt.Errorf("endpoint: %q is not of the form https://HOST or https://HOST:PORT", c.Endpoint)
	case c.Bucket == "":
		return errors.New("bucket: a value is required")
	}
	return absolute(map[string]string{"accessKeyFile": c.AccessKeyFile, "secretKeyFile": c.SecretKeyFile}, map[string]string{"caFile": c.CAFile})
}

// absolute checks that files are given, or not, by absolute paths.
func absolute(required, optional map[string]string) error {
	for _, set := range []map[string]string{required, optional} {
		for key, path := range set { // any of several mistakes will do
			if path != "" && !filepath.IsAbs(path) {
				return fmt.Errorf("%s: %q is not an absolute path", key, path)
			}
		}
	}
	for key, path := range required {
		if path == "" {
			return fmt.Errorf("%s: a value is required", key)
		}
	}
	return nil
}

// SSHConfig is a directory of another host, reached by SFTP. The zero value is none.
type SSHConfig struct {
	// Address is the SFTP server, as `HOST` or `HOST:PORT`.
	Address string `json:"address,omitempty"`
	// User is the user on that server.
	User string `json:"user,omitempty"`
	// Directory is an existing directory on that server.
	Directory string `json:"directory,omitempty"`
	// KeyFile is the path of a private key without a passphrase.
	KeyFile string `json:"keyFile,omitempty" file:"secret"`
	// HostKey is the only host key that is accepted, such as `ssh-ed25519 AAAA...`.
	HostKey string `json:"hostKey,omitempty"`
}

// Set tells whether there is one.
func (c SSHConfig) Set() bool { return c != SSHConfig{} }

// Validate checks what can be checked without the files and the network.
func (c SSHConfig) Validate() error {
	if !c.Set() {
		return nil
	}
	switch {
	case c.Address == "":
		return errors.New("address: a value is required")
	case c.User == "":
		return errors.New("user: a value is required")
	case !path.IsAbs(c.Directory):
		return fmt.Errorf("directory: %q is not an absolute path", c.Directory)
	}
	if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(c.HostKey)); err != nil {
		// Not quoted: it may be a private one.
		return errors.New("hostKey: not a public key; use what `ssh-keyscan -t ed25519 HOST` prints after the host name")
	}
	return absolute(map[string]string{"keyFile": c.KeyFile}, nil)
}
