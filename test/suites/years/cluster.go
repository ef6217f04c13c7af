package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const (
	adminKubeconfigPath = peer.AdminKubeconfig
	pkiDir              = pki.Dir(peer.DefaultStateDir + "/pki")
)

//go:embed app.yaml
var appManifest string

// cluster is a single-host cluster, with the initial values that must not change.
type cluster struct {
	node           string // the host's name
	address        string // the host's IP
	timeout        time.Duration
	clock          offsetClock
	serviceAddress string // address of the pod's Service
	podName        string // name
	podUID         string
	containerID    string
	oldCert        tls.Certificate // a 100-year client certificate from the first CA
}

// await polls until the condition returns nil or the timeout expires.
func (c *cluster) await(what string, holds func() error) error {
	lastLogged := time.Now()
	err := poll.Wait(c.timeout, func() error {
		err := holds()
		if err != nil && time.Since(lastLogged) > 20*time.Second {
			lastLogged = time.Now()
			fmt.Printf("       waiting: %s: %.300s\n", what, err)
		}
		return err
	}, poll.Every(500*time.Millisecond))
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// bootstrap creates the cluster as controld init and noded join do, but without systemd.
func (c *cluster) bootstrap() error {
	began := time.Now()
	say := func(what string) { fmt.Printf("%4.0f s  %s\n", time.Since(began).Seconds(), what) }
	if err := c.detectHost(); err != nil {
		return err
	}
	if _, err := c.run("sh", "-euc", `mkdir -p /run/controld /run/noded /var/lib/controld /var/log/controld /var/lib/noded/images
		cp /srv/images/web.tar /var/lib/noded/images/
		printf '#!/bin/sh\n' >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl # noded join restarts containerd by it`); err != nil {
		return err
	}
	if err := c.initFirstPeer(); err != nil {
		return err
	}
	restartContainerd := c.supervise("containerd")
	c.supervise("controld", "run")
	if _, err := c.run("controld", "kubeconfig", "-o", adminKubeconfigPath); err != nil {
		return err
	}
	if err := c.await("the peer serves", func() error { return c.get("/readyz", nil) }); err != nil {
		return err
	}
	say("the peer serves")
	token, err := c.run("controld", "token", "--role", "node", "-o", "token")
	if err != nil {
		return err
	}
	if _, err := c.run("noded", "join", "--no-start", strings.TrimSpace(token)); err != nil {
		return err
	}
	if err := restartContainerd(); err != nil { // join wrote its configuration
		return err
	}
	c.supervise("noded", "run")
	if err := os.WriteFile("/root/app.yaml", []byte(appManifest), 0o600); err != nil {
		return err
	}
	if err := c.await("the application is taken", func() error { _, err := c.kubectl("apply", "-f", "/root/app.yaml"); return err }); err != nil {
		return err
	}
	if err := c.await("the node is ready", c.nodeReady); err != nil {
		return err
	}
	say("the node is ready")
	if err := c.await("the pod runs", c.findPod); err != nil {
		return err
	}
	say("the pod runs")
	if c.serviceAddress, err = c.kubectl("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"); err != nil {
		return err
	}
	if c.oldCert, err = longLivedCertificate(pkiDir); err != nil {
		return err
	}
	if code, err := c.requestWithOldCertificate(); err != nil || code != http.StatusOK {
		return fmt.Errorf("a client certificate of the first authority: status %d, %v; want 200", code, err)
	}
	return nil
}

// detectHost records the host's name and IPv4 address.
func (c *cluster) detectHost() error {
	var err error
	if c.node, err = os.Hostname(); err != nil {
		return err
	}
	eth0, err := net.InterfaceByName("eth0")
	if err != nil {
		return err
	}
	addresses, err := eth0.Addrs()
	if err != nil {
		return err
	}
	for _, a := range addresses {
		if ip, _, err := net.ParseCIDR(a.String()); err == nil && ip.To4() != nil {
			c.address = ip.String()
			return nil
		}
	}
	return fmt.Errorf("eth0 has no IPv4 address: %v", addresses)
}

// initFirstPeer writes what controld init does before it starts the service.
func (c *cluster) initFirstPeer() error {
	now := c.clock.now()
	id := peer.Identity{Name: c.node, Address: c.address, First: true, Phase: peer.PhaseInit,
		Cluster: peer.Cluster{ServiceCIDR: "10.96.0.0/16", ClusterCIDR: "10.244.0.0/16", NodePortRange: "30000-32767"}}
	var err error
	if id.ID, err = peer.NewID(); err != nil {
		return err
	}
	if err := security.Save(peer.DefaultStateDir, security.Settings{Profile: security.Standard}); err != nil {
		return err
	}
	authorities, err := pki.NewBundle(now)
	if err != nil {
		return err
	}
	if err := authorities.Write(pkiDir); err != nil {
		return err
	}
	service, err := id.Cluster.FirstServiceIP()
	if err != nil {
		return err
	}
	if _, err := pki.EnsureHost(pkiDir, pki.Host{Name: id.Name, ID: id.ID, ServiceIP: service, Addresses: []net.IP{net.ParseIP(c.address)}}, now); err != nil {
		return err
	}
	return peer.WriteIdentity(peer.DefaultStateDir, id)
}

type podList struct {
	Items []struct {
		Metadata struct{ Name, UID string }
		Status   struct {
			Conditions        []condition
			ContainerStatuses []struct {
				ContainerID  string
				RestartCount int
			}
		}
	}
}

type condition struct{ Type, Status, Reason, Message string }

func checkReadyCondition(all []condition) error {
	for _, c := range all {
		if c.Type == "Ready" && c.Status == "True" {
			return nil
		}
	}
	return fmt.Errorf("not ready: %+v", all)
}

func (c *cluster) findPod() error {
	var pods podList
	if err := c.get("/api/v1/namespaces/default/pods?labelSelector=app=web", &pods); err != nil {
		return err
	}
	if len(pods.Items) != 1 {
		return fmt.Errorf("%d pods", len(pods.Items))
	}
	p := pods.Items[0]
	if err := checkReadyCondition(p.Status.Conditions); err != nil {
		return err
	}
	id := p.Status.ContainerStatuses[0].ContainerID
	if c.podName == "" {
		c.podName, c.podUID, c.containerID = p.Metadata.Name, p.Metadata.UID, id
	}
	if p.Metadata.UID != c.podUID || id != c.containerID {
		return fmt.Errorf("the pod was replaced or restarted: got %s (%s) with %s, want %s (%s) with %s", p.Metadata.Name, p.Metadata.UID, id, c.podName, c.podUID, c.containerID)
	}
	return nil
}

type check struct {
	description string
	verify      func() error
}

// checks returns the conditions that must hold after every clock step.
func (c *cluster) checks() []check {
	return []check{
		{"the pod answers through its Service", c.checkService},
		{"the admin's kubeconfig is renewed", c.renewKubeconfig},
		{"kubectl writes", func() error {
			_, err := c.kubectl("annotate", "--overwrite", "service", "web", "now="+c.clock.now().UTC().Format(time.RFC3339))
			return err
		}},
		{"the node is ready, and says so", c.nodeReady},
		{"the pod is the same one, ready", c.findPod},
		{"the API gets the pod's log from the node", func() error { return c.get("/api/v1/namespaces/default/pods/"+c.podName+"/log?tailLines=1", nil) }},
		{"the pod's token and trust work", c.checkPodToken},
	}
}

func (c *cluster) checkService() error {
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + c.serviceAddress + "/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(b), c.podName) {
		return fmt.Errorf("answer %q, %w", b, err)
	}
	return nil
}

func (c *cluster) nodeReady() error {
	var n struct {
		Status struct{ Conditions []condition }
	}
	if err := c.get("/api/v1/nodes/"+c.node, &n); err != nil {
		return err
	}
	if err := checkReadyCondition(n.Status.Conditions); err != nil {
		return err
	}
	var lease struct{ Spec struct{ RenewTime time.Time } }
	if err := c.get("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"+c.node, &lease); err != nil {
		return err
	}
	if age := c.clock.now().Sub(lease.Spec.RenewTime); age > 2*time.Minute || age < -2*time.Minute {
		return fmt.Errorf("its lease was renewed %s ago", age)
	}
	return nil
}

// checkPodToken calls the API with the token and the CA bundle that are currently in the pod's volume.
func (c *cluster) checkPodToken() error {
	found, err := filepath.Glob("/var/lib/noded/pods/" + c.podUID + "/volumes/*/token")
	if err != nil || len(found) != 1 {
		return fmt.Errorf("tokens of the pod: %v, %v", found, err)
	}
	token, err := os.ReadFile(found[0])
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(filepath.Dir(found[0]), "ca.crt"))
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	code, _, err := httpGet(&tls.Config{RootCAs: pool, Time: c.clock.now}, "https://10.96.0.1/api", string(bytes.TrimSpace(token)))
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("status %d", code)
	}
	return err
}

func httpGet(conf *tls.Config, url, token string) (int, []byte, error) {
	r, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	client := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: conf}}
	resp, err := client.Do(r)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, b, err
}

// listCAGenerations lists the peer's CA generations, newest first.
func listCAGenerations() string {
	all, err := pkiDir.Generations()
	if err != nil {
		return err.Error()
	}
	var names []string
	for _, g := range all {
		names = append(names, fmt.Sprintf("generation %d until %s", g.Number, g.Ends().Format(time.DateOnly)))
	}
	return strings.Join(names, ", ")
}

// checkOldCARejected returns nil if the first CA is no longer trusted.
func (c *cluster) checkOldCARejected() error {
	if code, err := c.requestWithOldCertificate(); err == nil && code != http.StatusUnauthorized {
		return fmt.Errorf("it has status %d", code)
	}
	return nil
}

// requestWithOldCertificate makes an administrator's request with the certificate from the first CA and returns the HTTP
// status.
func (c *cluster) requestWithOldCertificate() (int, error) {
	code, _, err := httpGet(&tls.Config{Certificates: []tls.Certificate{c.oldCert}, InsecureSkipVerify: true}, "https://"+c.address+":6443/api/v1/secrets", "")
	return code, err
}

// longLivedCertificate returns an administrator's client certificate that expires after its CA.
func longLivedCertificate(dir pki.Dir) (tls.Certificate, error) {
	authority, err := tls.LoadX509KeyPair(dir.CACert(), dir.CAKey())
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("read the first authority: %w", err)
	}
	ca, err := x509.ParseCertificate(authority.Certificate[0])
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: "forever", Organization: []string{"system:masters"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(100, 0, 0), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, ca, key.Public(), authority.PrivateKey)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// renewKubeconfig does what controld-kubeconfig.timer does when the clock was set.
func (c *cluster) renewKubeconfig() error {
	_, err := c.run("controld", "kubeconfig", "--renew", adminKubeconfigPath)
	return err
}

func (c *cluster) kubectl(args ...string) (string, error) {
	return c.run("kubectl", append([]string{"--kubeconfig", adminKubeconfigPath, "--request-timeout=20s"}, args...)...)
}

// get calls the API with the current credentials of the admin kubeconfig. This is faster than running kubectl for each
// request.
func (c *cluster) get(path string, into any) error {
	b, err := os.ReadFile(adminKubeconfigPath)
	if err != nil {
		return err
	}
	var conf struct {
		Clusters []struct {
			Cluster struct {
				CA []byte `json:"certificate-authority-data"`
			}
		}
		Users []struct {
			User struct {
				Cert []byte `json:"client-certificate-data"`
				Key  []byte `json:"client-key-data"`
			}
		}
	}
	if err := yaml.Unmarshal(b, &conf); err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(conf.Users[0].User.Cert, conf.Users[0].User.Key)
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(conf.Clusters[0].Cluster.CA)
	code, b, err := httpGet(&tls.Config{RootCAs: pool, Certificates: []tls.Certificate{pair}, Time: c.clock.now}, "https://"+c.address+":6443"+path, "")
	if err != nil {
		return err
	}
	if code != http.StatusOK {
		return fmt.Errorf("%s: status %d: %.300s", path, code, b)
	}
	if into == nil {
		return nil
	}
	return json.Unmarshal(b, into)
}
