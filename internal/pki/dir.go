package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Dir is the PKI directory of one peer. authorities.json holds every CA generation that the peer knows. The PEM files
// of the CAs and ServiceAccount keys are generated from it. If it does not exist yet, as after an upgrade from an
// earlier version, the PEM files define the only generation.
type Dir string

// file returns the path of a file in the directory.
func (d Dir) file(name string) string { return filepath.Join(string(d), name) }

func (d Dir) CACert() string           { return d.file("ca.crt") }
func (d Dir) CAKey() string            { return d.file("ca.key") }
func (d Dir) PeerCACert() string       { return d.file("peer-ca.crt") }
func (d Dir) FrontProxyCACert() string { return d.file("front-proxy-ca.crt") }
func (d Dir) EtcdCACert() string       { return d.file("etcd/ca.crt") }
func (d Dir) SAKey() string            { return d.file("sa.key") }
func (d Dir) SAPub() string            { return d.file("sa.pub") }
func (d Dir) APIServer() Files         { return d.keyPairFiles("apiserver") }
func (d Dir) KubeletClient() Files     { return d.keyPairFiles("apiserver-kubelet-client") }
func (d Dir) FrontProxyClient() Files  { return d.keyPairFiles("front-proxy-client") }
func (d Dir) Peer() Files              { return d.keyPairFiles("peer") }
func (d Dir) EtcdServer() Files        { return d.keyPairFiles("etcd/server") }
func (d Dir) EtcdClient() Files        { return d.keyPairFiles("etcd/client") }
func (d Dir) keyPairFiles(name string) Files {
	return Files{d.file(name + ".crt"), d.file(name + ".key")}
}
func (d Dir) generationsPath() string { return d.file("authorities.json") }

// crossCertsPath returns the path of a CA's cross certificates.
func (d Dir) crossCertsPath(authority string) string { return d.file(authority + "-cross.crt") }

// Files holds the paths of a certificate and its key.
type Files struct{ Cert, Key string }

// Write stores the bundle in the directory. It replaces an existing CA only if the bundle still trusts that CA, because
// the host would otherwise be cut off from its cluster.
func (b *Bundle) Write(d Dir) error {
	for _, k := range kinds {
		p := k.of(b)
		if _, err := p.authority(); err != nil {
			return fmt.Errorf("CA %s: %w", k.file, err)
		}
		f := d.keyPairFiles(k.file)
		old, err := os.ReadFile(f.Cert)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read CA: %w", err)
		}
		if !bundleContainsCert(p.Cert, old) {
			return fmt.Errorf("%s already holds a different CA: this host belongs to another cluster; `controld reset --yes` removes it", f.Cert)
		}
	}
	_, err := b.write(d)
	return err
}

// bundleContainsCert reports whether the PEM bundle cert contains the first certificate of old.
func bundleContainsCert(cert, old []byte) bool {
	o, err := ParseCert(old)
	if err != nil {
		return false
	}
	all, err := ParseCerts(cert)
	return err == nil && slices.ContainsFunc(all, func(c *x509.Certificate) bool { return HashCA(c) == HashCA(o) })
}

// write updates the PEM files to match b, and reports whether any of them changed.
func (b *Bundle) write(d Dir) (changed bool, err error) {
	put := func(path string, data []byte, mode fs.FileMode) {
		if err != nil {
			return
		}
		var old []byte
		if old, err = os.ReadFile(path); err == nil && bytes.Equal(old, data) {
			return
		}
		changed = true
		err = WriteFile(path, data, mode)
	}
	for _, k := range kinds {
		p, f := k.of(b), d.keyPairFiles(k.file)
		put(f.Key, p.Key, 0o600)
		put(f.Cert, p.Cert, 0o644)
		if len(p.Cross) > 0 {
			put(d.crossCertsPath(k.file), p.Cross, 0o644)
		}
	}
	if len(b.CA.Site) > 0 {
		put(d.siteChainPath(), b.CA.Site, 0o644)
	} else if err == nil {
		var removed bool
		removed, err = removeOptionalFile(d.siteChainPath())
		changed = changed || removed
	}
	if len(b.APINames) > 0 || d.managesAPINames() {
		put(d.apiNamesPath(), []byte(strings.Join(b.APINames, "\n")), 0o644)
	}
	pub := b.SAPub
	if err == nil && len(pub) == 0 {
		pub, err = publicKeyPEM(b.SAKey)
	}
	put(d.SAKey(), b.SAKey, 0o600)
	put(d.SAPub(), pub, 0o644)
	return changed, err
}

// Adopt stores the given CA generations, newest first, and regenerates the PEM files for the time now. It reports
// whether anything changed. EnsureHost issues the peer's own certificates, and also completes an Adopt that a crash
// interrupted.
func (d Dir) Adopt(all []Generation, now time.Time) (changed bool, err error) {
	writeMu.Lock()
	defer writeMu.Unlock()
	return d.adoptGenerations(all, now)
}

// writeMu serializes changes to PKI directories. Concurrent writers would leave a mix of their files.
var writeMu sync.Mutex

func (d Dir) adoptGenerations(all []Generation, now time.Time) (changed bool, err error) {
	b, err := Current(all, now)
	if err != nil {
		return false, err
	}
	for _, k := range kinds {
		if _, err := k.of(b).authority(); err != nil {
			return false, fmt.Errorf("CA %s: %w", k.file, err)
		}
	}
	data, err := json.Marshal(all)
	if err != nil {
		return false, fmt.Errorf("encode CAs: %w", err)
	}
	old, err := os.ReadFile(d.generationsPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read CAs: %w", err)
	}
	if !bytes.Equal(old, data) {
		if err := WriteFile(d.generationsPath(), data, 0o600); err != nil {
			return false, err
		}
		changed = true
	}
	files, err := b.write(d)
	return changed || files, err
}

// Generations returns the CA generations that this peer knows, newest first.
func (d Dir) Generations() ([]Generation, error) {
	b, err := os.ReadFile(d.generationsPath())
	if errors.Is(err, fs.ErrNotExist) {
		b, err := ReadBundle(d)
		if err != nil {
			return nil, err
		}
		g, err := generationFromBundle(b)
		return []Generation{g}, err
	}
	if err != nil {
		return nil, fmt.Errorf("read CAs: %w", err)
	}
	var all []Generation
	if err := json.Unmarshal(b, &all); err != nil || len(all) == 0 {
		return nil, fmt.Errorf("%s is damaged: copy the directory from another peer, or run `controld join --reset`", d.generationsPath())
	}
	return all, nil
}

// syncPEMFiles regenerates the PEM files from authorities.json, if that file exists.
func (d Dir) syncPEMFiles(now time.Time) error {
	if ok, err := exists(d.generationsPath()); err != nil || !ok {
		return err
	}
	all, err := d.Generations()
	if err != nil {
		return err
	}
	_, err = d.adoptGenerations(all, now)
	return err
}

// ReadBundle reads the peer's current CAs and ServiceAccount keys from the PEM files.
func ReadBundle(d Dir) (*Bundle, error) {
	b := &Bundle{}
	for _, k := range kinds {
		f, to := d.keyPairFiles(k.file), k.of(b)
		var err error
		if to.Cert, err = os.ReadFile(f.Cert); err == nil {
			to.Key, err = os.ReadFile(f.Key)
		}
		if err != nil {
			return nil, fmt.Errorf("read CA: %w", err)
		}
		if to.Cross, err = os.ReadFile(d.crossCertsPath(k.file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read cross certificates: %w", err)
		}
	}
	var err error
	if b.SAKey, err = os.ReadFile(d.SAKey()); err != nil {
		return nil, fmt.Errorf("read ServiceAccount key: %w", err)
	}
	if b.SAPub, err = os.ReadFile(d.SAPub()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read ServiceAccount keys: %w", err)
	}
	if b.CA.Site, err = readOptionalFile(d.siteChainPath()); err != nil {
		return nil, fmt.Errorf("read the certificates of the site CA: %w", err)
	}
	if b.APINames, err = d.APINames(); err != nil {
		return nil, fmt.Errorf("read the API names: %w", err)
	}
	return b, nil
}

// Authority reads the issuing cluster CA and its key, for signing node and user certificates.
func (d Dir) Authority() (*Authority, error) { return d.readAuthority("ca") }

// FrontProxyAuthority reads the CA of the aggregation layer.
func (d Dir) FrontProxyAuthority() (*Authority, error) { return d.readAuthority("front-proxy-ca") }

func (d Dir) readAuthority(name string) (*Authority, error) {
	var p Pair
	f := d.keyPairFiles(name)
	var err error
	if p.Cert, err = os.ReadFile(f.Cert); err != nil {
		return nil, fmt.Errorf("read CA: %w", err)
	}
	if p.Key, err = os.ReadFile(f.Key); err != nil {
		return nil, fmt.Errorf("read CA: %w", err)
	}
	if p.Cross, err = os.ReadFile(d.crossCertsPath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read cross certificates: %w", err)
	}
	if name == "ca" {
		if p.Site, err = readOptionalFile(d.siteChainPath()); err != nil {
			return nil, fmt.Errorf("read the certificates of the site CA: %w", err)
		}
	}
	a, err := p.authority()
	if err != nil {
		return nil, fmt.Errorf("CA %s: %w", f.Cert, err)
	}
	return a, nil
}
