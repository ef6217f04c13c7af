package bootstrap

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// newToken is what to do about a token that does not work.
const newToken = "get a new one with `controld token --role node` on a peer"

var errCertificateRefused = errors.New("the cluster does not accept this host's certificate")

// approvalTimeout bounds the wait for the first certificate.
const approvalTimeout = 2 * time.Minute

// Options are what Join needs.
type Options struct {
	Token    pki.Token
	Server   string // HOST:PORT of a peer
	NodeName string
	Root     string // state directory, /var/lib/noded
	Config   string // directory of noded.yaml, where it is noted that the host is a node; empty: nowhere
	Force    bool   // join again, even where the host is a node already or its name seems taken

	ContainerdConfig string // default /etc/containerd/config.toml
	CRIEndpoint      string
	CNIBinDirs       []string
	CNIConfDir       string
	SandboxImage     string // default DefaultSandboxImage
	CgroupDriver     string // auto (default), cgroupfs, systemd
	OCIRuntime       string // runc (default) or crun, which the caller has checked with CheckCrun
	APIAddress       string // where the node's API will listen, to see that it is free; default :10250
	HealthAddress    string // default 127.0.0.1:10248

	Unit         string        // started at the end; default noded.service; "-" starts nothing
	ReadyTimeout time.Duration // how long to wait for Ready, default 3 minutes
	Out          io.Writer     // progress, one line each
	// Running asks the noded that runs on this host; nil: nothing is asked.
	Running func(context.Context) (Running, error)
	Host    Host // nil: this machine

	// CheckHost, if set, is called once the cluster's networks are known and before the host changes. An error ends the join.
	CheckHost func(context.Context, Cluster) error
	// SaveSettings, if set, is called with the node's client just before the host becomes a node. An error ends the join.
	SaveSettings func(context.Context, kubernetes.Interface) error
	// OnChange, if set, is called whenever Join writes a certificate, or enables, starts or restarts a service.
	OnChange func()
	// ToleratedPressure lists the pressure conditions that do not make the join fail.
	ToleratedPressure []v1.NodeConditionType
}

// Running is what a running noded says of itself.
type Running struct {
	Changed []string // keys of the configuration that differ from what it runs with
	Absent  string   // why the cluster does not have the node, after the last try to register it
	Problem string   // why the node is unusable, even if its Ready condition is True
}

// joiner is one run of Join.
type joiner struct {
	Options
	paths Paths
	set   *peers.Set
	ca    *x509.Certificate
	fresh bool // this run got the node a certificate, which a running noded has not read
	// moved: the token has another authority than the host knows. chain is what the
	// server showed, which tells whether it is another cluster.
	moved bool
	chain []*x509.Certificate
	// orphan is the host's certificate where the authority that goes with it cannot be read.
	orphan *x509.Certificate
}

// Join makes this host a node, as the package comment tells. It returns nil when
// the node is Ready, also if it was joined before.
func Join(ctx context.Context, o Options) error {
	if o.ContainerdConfig == "" {
		o.ContainerdConfig = ContainerdConfigFile
	}
	if o.CRIEndpoint == "" {
		o.CRIEndpoint = "unix:///run/containerd/containerd.sock"
	}
	if len(o.CNIBinDirs) == 0 {
		o.CNIBinDirs = []string{"/usr/lib/cni", "/opt/cni/bin"}
	}
	if o.CNIConfDir == "" {
		o.CNIConfDir = "/etc/cni/net.d"
	}
	if o.APIAddress == "" {
		o.APIAddress = ":10250"
	}
	if o.HealthAddress == "" {
		o.HealthAddress = "127.0.0.1:10248"
	}
	if o.Unit == "" {
		o.Unit = "noded.service"
	}
	if o.ReadyTimeout <= 0 {
		o.ReadyTimeout = 3 * time.Minute
	}
	if o.Out == nil {
		o.Out = io.Discard
	}
	if o.Host == nil {
		o.Host = machine{cri: o.CRIEndpoint, cniBinDirs: o.CNIBinDirs, cniConfDir: o.CNIConfDir}
	}
	if o.OnChange == nil {
		o.OnChange = func() {}
	}
	j := &joiner{Options: o, paths: Paths{o.Root}}
	if o.Token.Role != pki.RoleNode {
		return fmt.Errorf("this token has the role %q: %s", o.Token.Role, newToken)
	}
	if err := j.cloneError(); err != nil && !j.Force {
		return err
	}
	resumed, err := j.joined()
	if err != nil {
		return err
	}
	if err := j.preflight(ctx); err != nil {
		return err
	}
	if err := j.reach(ctx); err != nil {
		return err
	}
	if j.moved && !j.paths.IsSameCluster(j.chain) {
		return errors.New("this host is a node of another cluster: remove it there with `noded reset` first")
	}
	if j.orphan != nil && j.orphan.CheckSignatureFrom(j.ca) != nil {
		return fmt.Errorf("%s cannot be read, and %s may belong to a different cluster than this token: if it is the same cluster, join with --force, otherwise run `noded reset` first", j.paths.CA(), j.paths.ClientCert())
	}
	if resumed {
		if err := j.checkKnownPeers(ctx); err != nil {
			return err
		}
		err = j.checkHost(ctx, j.paths.SavedCluster())
	} else {
		err = j.enroll(ctx)
	}
	if err != nil {
		return err
	}
	if err := (Joined{Node: j.NodeName, StateDir: j.Root}).Save(j.Config); err != nil {
		j.say("cannot record that this host has joined, so noded will not report when %s is not mounted: %s", j.Root, err)
	}
	if err := j.configureContainerd(ctx); err != nil {
		return err
	}
	if j.Unit != "-" {
		if err := j.start(ctx); err != nil {
			return err
		}
	}
	return j.paths.markJoinCompleted()
}

func (j *joiner) say(format string, args ...any) { fmt.Fprintf(j.Out, format+"\n", args...) }

// joined tells whether an earlier run already got the certificate for this
// cluster, so that only the rest is to be done.
func (j *joiner) joined() (bool, error) {
	pair, err := LoadPair(j.paths.ClientCert())
	if errors.Is(err, fs.ErrNotExist) {
		return false, j.stateless()
	}
	if j.Force {
		return false, nil
	}
	_, cas, caErr := j.paths.LoadCA()
	same := false
	for _, c := range cas {
		same = same || pki.HashCA(c) == j.Token.CAHash
	}
	j.moved = caErr == nil && !same
	if err != nil {
		j.say("%s; asking for a new one", err)
		return false, nil
	}
	name, err := NodeName(pair)
	switch {
	case err != nil:
		return false, err
	case j.NodeName != name:
		return false, fmt.Errorf("this host joined this cluster as node %s, not %s: run `noded reset` first to give it another name", name, j.NodeName)
	case time.Now().After(pair.Leaf.NotAfter):
		j.say("the certificate of node %s has expired, asking for a new one", name)
		return false, nil
	}
	if caErr != nil {
		j.orphan = pair.Leaf
		j.say("%s cannot be read; fetching it from the cluster again", j.paths.CA())
		return false, nil
	}
	if set, err := peers.Open(j.paths.Peers()); err != nil || len(set.Candidates()) == 0 {
		j.say("%s lists no peers; fetching them from the cluster again", j.paths.Peers())
		return false, nil
	}
	j.say("already joined as node %s; continuing with the remaining steps", name)
	return true, nil
}

// stateless refuses to make a node anew of one whose disk may not be mounted: its volumes would be hidden below the new ones.
func (j *joiner) stateless() error {
	if j.Force {
		return checkNoDanglingSymlink(j.Root)
	}
	if err := misplacedStateDirError(j.Root, j.Config); err != nil {
		return err
	}
	if j.Unit != "-" && j.Host.ServiceEnabled(j.Unit) { // as join leaves it, and the first release noted nothing else
		j.say("%s is enabled on this host, but %s contains no node state. If this host is already a node, a disk is not mounted there: mount it, and run `systemctl restart noded`", j.Unit, j.Root)
	}
	return nil
}

// preflight looks at everything on the host that would fail later.
func (j *joiner) preflight(ctx context.Context) error {
	if j.Host.UID() != 0 {
		return errors.New("noded join must run as root: use sudo")
	}
	if errs := validation.IsDNS1123Subdomain(j.NodeName); len(errs) > 0 {
		return fmt.Errorf("node name %q is not valid (%s): set a proper host name with hostnamectl, or give --node-name", j.NodeName, strings.Join(errs, "; "))
	}
	if j.Unit == "-" || !j.Host.ServiceActive(ctx, j.Unit) {
		for _, a := range []string{j.APIAddress, j.HealthAddress} {
			if err := j.Host.PortFree(a); err != nil {
				return fmt.Errorf("the node's API needs TCP %s: %w: find the process that uses the port with `ss -ltnp` and stop it", a, err)
			}
		}
	}
	if err := j.Host.CRI(ctx); err != nil {
		j.say("starting containerd")
		j.OnChange()
		if serr := j.Host.Systemctl(ctx, "start", "containerd.service"); serr != nil {
			return fmt.Errorf("%w at %s (%w), and starting it failed: %w: install it with `apt install containerd`, or see `journalctl -u containerd`", errNoContainerd, j.CRIEndpoint, err, serr)
		}
		// Docker's package turns CRI off in its default configuration, which
		// is replaced below: only a missing containerd ends here.
	}
	if to := j.Host.Swaps(); len(to) > 0 {
		j.say("this host swaps to %s: %s", strings.Join(to, ", "), SwapAdvice())
	}
	return nil
}

// reach learns the cluster's CA from the server and compares the clocks.
func (j *joiner) reach(ctx context.Context) error {
	set, err := peers.New(j.Server)
	if err != nil {
		return err
	}
	j.set = set
	d := tls.Dialer{Config: pki.PinnedTLS(j.Token.CAHash, func(c *x509.Certificate) { j.ca = c })}
	d.Config.NextProtos = []string{"http/1.1"}
	verify := d.Config.VerifyConnection
	d.Config.VerifyConnection = func(cs tls.ConnectionState) error {
		j.chain = cs.PeerCertificates
		return verify(cs)
	}
	rctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	conn, err := d.DialContext(rctx, "tcp", j.Server)
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, pki.ErrWrongCluster):
		return fmt.Errorf("%s: %w: %s", j.Server, err, newToken)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		if serr := j.clock(ctx); serr != nil {
			return serr
		}
		return fmt.Errorf("the certificate of %s is not valid now: %w: renew it on that peer, see `controld status`", j.Server, err)
	case err != nil:
		return fmt.Errorf("reach the cluster at %s: %w: is controld running there (`systemctl status controld`), and is TCP 6443 open from here?", j.Server, err)
	}
	conn.Close()
	return j.clock(ctx)
}

// clock compares this host's clock with the server's. The answer's time is not
// authenticated when the certificate could not be verified: it only words an error.
func (j *joiner) clock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	there, here, err := serverTime(ctx, j.Server)
	if err != nil {
		return fmt.Errorf("ask %s for its time: %w", j.Server, err)
	}
	return health.Report{preflight.ClockOffset(here, there, j.Server)}.Err()
}

// clientset makes a client of the joined peers. Without a certificate it is the
// bootstrap token's user.
func (j *joiner) clientset(cert *tls.Certificate) (kubernetes.Interface, error) {
	pool := x509.NewCertPool()
	pool.AddCert(j.ca)
	cc := peers.ClientConfig{Set: j.set, Roots: func() *x509.CertPool { return pool }}
	if cert != nil {
		cc.Certificate = func() (*tls.Certificate, error) { return cert, nil }
	}
	cfg := peers.NewClient(cc).Config("noded-join")
	if cert == nil {
		cfg.BearerToken = j.Token.Bearer()
	}
	return kubernetes.NewForConfig(cfg)
}

// renew asks as the node that this host is, if it is that: while the node is alive, nobody else gets a certificate of its
// name.
func (j *joiner) renew(ctx context.Context, what certificateRequest) ([]byte, error) {
	if err := j.cloneError(); err != nil {
		return nil, err
	}
	own, err := LoadPair(j.paths.ClientCert())
	if err != nil {
		return nil, err
	}
	if name, err := NodeName(own); err != nil || name != j.NodeName || validityAt(own, time.Now()) != certValid {
		return nil, errors.New("this host has no certificate for that node")
	}
	node, err := j.clientset(own)
	if err != nil {
		return nil, err
	}
	return request(ctx, node, what, func(s string) { j.say("%s", s) })
}

// enroll gets the certificate, looks whether the name is free, and writes.
func (j *joiner) enroll(ctx context.Context) error {
	boot, err := j.clientset(nil)
	if err != nil {
		return err
	}
	j.say("asking the cluster for the certificate of node %s", j.NodeName)
	actx, cancel := context.WithTimeout(ctx, approvalTimeout)
	defer cancel()
	what := certificateRequest{signer: certificatesv1.KubeAPIServerClientKubeletSignerName, node: j.NodeName}
	pair, err := j.renew(actx, what)
	ask := func() ([]byte, error) { return request(actx, boot, what, func(s string) { j.say("%s", s) }) }
	if err != nil && j.Force {
		pair, err = retryOnNodeNameConflict(actx, func() {
			j.say("node %s still counts as Ready: waiting up to %s for the cluster to notice that it has stopped", j.NodeName, nodeNameConflictTimeout)
		}, ask)
	} else if err != nil {
		pair, err = ask()
	}
	switch {
	case apierrors.IsUnauthorized(err):
		return fmt.Errorf("the cluster does not accept this join token: it is wrong, has expired or was revoked: %s", newToken)
	case apierrors.IsForbidden(err):
		return fmt.Errorf("this join token may not ask for a node's certificate: %w: %s", err, newToken)
	case err != nil:
		return fmt.Errorf("join as node %s: %w", j.NodeName, err)
	}
	cert, err := ParsePair(pair)
	if err != nil {
		return err
	}
	if now := time.Now(); validityAt(cert, now) != certValid {
		return fmt.Errorf("the cluster signed a certificate valid from %s to %s, but the local time is %s: the leader's clock is wrong: set it (`timedatectl`, and see `controld status`) and run the same command again",
			cert.Leaf.NotBefore.Format(time.DateTime), cert.Leaf.NotAfter.Format(time.DateTime), now.UTC().Format(time.DateTime+" MST"))
	}
	node, err := j.clientset(cert)
	if err != nil {
		return err
	}
	if !j.Force {
		if err := nameFree(ctx, node, j.NodeName, j.Host.MachineID(), time.Now()); err != nil {
			return err
		}
	}
	if err := checkVersionSkew(ctx, node.CoreV1().RESTClient()); err != nil {
		return err
	}
	known := j.learnPeers(ctx, node)
	nets, err := AskNetworks(ctx, node.CoreV1().RESTClient())
	if err != nil {
		return fmt.Errorf("%w: run the same command again", err)
	}
	settings, err := FetchSecurity(ctx, node.CoreV1().RESTClient())
	if err != nil && !errors.Is(err, errSecurityDenied) {
		return fmt.Errorf("%w: run the same command again", err)
	}
	if err := j.checkHost(ctx, Cluster{Peers: known, Networks: nets}); err != nil {
		return err
	}

	// From here on the host changes.
	j.OnChange()
	if err := os.MkdirAll(filepath.Join(j.Root, "pki"), 0o700); err != nil {
		return fmt.Errorf("make the state directory: %w", err)
	}
	if err := j.paths.markJoinStarted(); err != nil {
		return err
	}
	caPEM := pki.EncodeCert(j.ca.Raw)
	if t, err := AskTrust(ctx, node.CoreV1().RESTClient()); err == nil {
		// In a cluster that replaces its authorities, peers may have certificates of either.
		if _, err := parseCABundle(t); err == nil {
			caPEM = []byte(t.Bundle)
		}
	}
	if j.Force {
		if err := j.paths.saveCertifiedAddresses(); err != nil {
			return err
		}
		for _, p := range []string{j.paths.Peers(), j.paths.ServingCert(), j.paths.Networks()} {
			if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("remove old state: %w", err)
			}
		}
	}
	if _, err := peers.Open(j.paths.Peers()); err != nil {
		if err := os.Remove(j.paths.Peers()); err != nil {
			return fmt.Errorf("remove the damaged list of peers: %w", err)
		}
	}
	if err := pki.WriteFile(j.paths.CA(), caPEM, 0o600); err != nil {
		return err
	}
	set, err := peers.Open(j.paths.Peers(), j.Server)
	if err != nil {
		return err
	}
	if err := errors.Join(set.Update(known), set.Save()); err != nil {
		return err
	}
	if err := j.paths.SaveNetworks(nets); err != nil {
		return err
	}
	if err := security.Sync(j.Root, settings.Settings); err != nil {
		return err
	}
	if j.SaveSettings != nil {
		if err := j.SaveSettings(ctx, node); err != nil {
			return fmt.Errorf("%w: run the same command again", err)
		}
	}
	if err := j.paths.saveIdentity(identityOf(j.Host)); err != nil {
		return err
	}
	// The certificate comes last: it is what makes the host a node.
	j.fresh = true
	return writePair(j.paths.ClientCert(), pair)
}

// nameFree refuses a name that belongs to another living host. It is asked with
// the node's own certificate, which may read its own Node and Lease.
func nameFree(ctx context.Context, c kubernetes.Interface, name, machineID string, now time.Time) error {
	n, err := c.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check whether the name %s is free: %w", name, err)
	}
	if machineID != "" && n.Status.NodeInfo.MachineID == machineID {
		return nil // this very host, joining again
	}
	alive := ""
	lease, err := c.CoordinationV1().Leases(v1.NamespaceNodeLease).Get(ctx, name, metav1.GetOptions{})
	switch {
	case err == nil && lease.Spec.RenewTime != nil:
		valid := 40 * time.Second
		if lease.Spec.LeaseDurationSeconds != nil {
			valid = time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second
		}
		if age := now.Sub(lease.Spec.RenewTime.Time); age < valid {
			alive = fmt.Sprintf("its last heartbeat was %s ago", max(age, 0).Round(time.Second))
		}
	case err != nil && !apierrors.IsNotFound(err):
		return fmt.Errorf("check whether node %s is alive: %w", name, err)
	}
	if alive == "" && kubenode.IsReady(n) {
		alive = "it is Ready"
	}
	if alive == "" {
		return nil // a dead node's name: its replacement
	}
	addr := ""
	for _, a := range n.Status.Addresses {
		if a.Type == v1.NodeInternalIP {
			addr = " (" + a.Address + ")"
		}
	}
	return fmt.Errorf("the name %s is taken by another host%s, %s: give this host another name with hostnamectl or --node-name; if that host is gone, `kubectl delete node %s` first", name, addr, alive, name)
}

// learnPeers asks for the addresses of the API. Not getting them is no failure:
// noded learns them while it runs, and has the one it joined through.
func (j *joiner) learnPeers(ctx context.Context, c kubernetes.Interface) []string {
	list, err := c.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=kubernetes"})
	if err != nil {
		return nil
	}
	var out []string
	for i := range list.Items {
		out = append(out, peers.FromSlice(&list.Items[i])...)
	}
	return out
}

// configureContainerd writes its configuration and restarts it if that changed.
func (j *joiner) configureContainerd(ctx context.Context) error {
	s, err := j.Host.ContainerdSettings(ctx)
	if err != nil {
		return err
	}
	if j.SandboxImage != "" {
		s.SandboxImage = j.SandboxImage
	}
	switch cgroups.Driver(j.CgroupDriver) {
	case cgroups.Cgroupfs:
		s.SystemdCgroup = false
	case cgroups.Systemd:
		s.SystemdCgroup = true
	}
	s.DefaultsToCrun = j.OCIRuntime == Crun
	s.HasCrun = s.DefaultsToCrun || hasCrunHandler(j.ContainerdConfig)
	conf, err := containerdConfig(s)
	if err != nil {
		return err
	}
	changed, err := writeContainerdConfig(j.ContainerdConfig, conf, j.Host.PackageDefault)
	if errors.Is(err, ErrForeignConfig) {
		j.say("leaving %s as it is, since you changed it; make sure that it has these values:\n%s", j.ContainerdConfig, settingsOf(conf))
	} else if err != nil {
		return err
	}
	if changed {
		j.OnChange()
		j.say("restarting containerd with noded's configuration")
		if err := j.Host.Systemctl(ctx, "restart", "containerd.service"); err != nil {
			return fmt.Errorf("restart containerd: %w: see `journalctl -u containerd`; its previous configuration is in %s.tripod-backup", err, j.ContainerdConfig)
		}
	}
	return j.await(ctx, 30*time.Second, "containerd to answer on "+j.CRIEndpoint, func(ctx context.Context) (bool, string, error) {
		err := j.Host.CRI(ctx)
		if err == nil {
			return true, "", nil
		}
		return false, err.Error() + ": see `journalctl -u containerd`", nil
	})
}

// start starts noded and waits until the cluster sees the node ready.
func (j *joiner) start(ctx context.Context) error {
	cert, err := LoadPair(j.paths.ClientCert())
	if err != nil {
		return err
	}
	client, err := j.clientset(cert)
	if err != nil {
		return err
	}
	verbs := [][]string{{"enable", "--now", j.Unit}}
	if j.Host.ServiceActive(ctx, j.Unit) {
		verbs = nil
		if !j.Host.ServiceEnabled(j.Unit) {
			verbs = [][]string{{"enable", j.Unit}}
		}
		r, err := j.running(ctx)
		if err == nil && len(r.Changed) > 0 {
			j.say("noded runs with another configuration (%s): restarting it; its pods keep running", strings.Join(r.Changed, ", "))
		}
		if j.fresh || len(r.Changed) > 0 {
			verbs = append(verbs, []string{"restart", j.Unit})
		}
	}
	for _, v := range verbs {
		j.OnChange()
		if err := j.Host.Systemctl(ctx, v...); err != nil {
			return fmt.Errorf("start noded: %w: see `journalctl -u noded -n 30`, then run the same command again", err)
		}
	}
	j.say("noded is started; waiting for node %s to be Ready", j.NodeName)
	usability := usabilityCheck{tolerated: j.ToleratedPressure}
	err = j.await(ctx, j.ReadyTimeout, "node "+j.NodeName+" to be Ready", func(ctx context.Context) (bool, string, error) {
		n, err := client.CoreV1().Nodes().Get(ctx, j.NodeName, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			if r, err := j.running(ctx); err == nil && r.Absent != "" {
				return false, "not registered yet: " + r.Absent, nil
			}
			return false, "not registered yet", nil
		}
		if apierrors.IsUnauthorized(err) && !j.fresh {
			return false, "", errCertificateRefused
		}
		if err != nil {
			return false, err.Error(), nil
		}
		r, err := j.running(ctx)
		if err != nil {
			return false, "noded does not answer: " + err.Error(), nil
		}
		return usability.observe(n, r.Problem)
	})
	if errors.Is(err, errCertificateRefused) {
		return fmt.Errorf("%w: if the node was removed, run `noded join --force` with a token from `controld token --node-name %s`", err, j.NodeName)
	}
	if err != nil {
		return fmt.Errorf("%w: see `journalctl -u noded -n 30` and `noded status`; the host has joined, so run the same command again to continue", err)
	}
	j.say("node %s is Ready", j.NodeName)
	return nil
}

func (j *joiner) running(ctx context.Context) (Running, error) {
	if j.Running == nil {
		return Running{}, nil
	}
	return j.Running(ctx)
}

// await looks each half second until done, and says every five what it waits for.
func (j *joiner) await(ctx context.Context, limit time.Duration, what string, look func(context.Context) (done bool, state string, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began, said := time.Now(), time.Now()
	state := ""
	for {
		done, s, err := look(ctx)
		if err != nil {
			return err
		}
		if done {
			return nil
		}
		if s != "" && ctx.Err() == nil {
			state = s
		}
		if time.Since(said) > sayAfter {
			said = time.Now()
			j.say("waiting for %s (%s so far): %s", what, time.Since(began).Round(time.Second), state)
		}
		if !delay.Sleep(ctx, 500*time.Millisecond) {
			return fmt.Errorf("waited %s for %s: %s", time.Since(began).Round(time.Second), what, state)
		}
	}
}
