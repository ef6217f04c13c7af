package enroll

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// JoinOptions are the flags of `controld join`.
type JoinOptions struct {
	Config     peer.Config
	ConfigPath string // the file of Config
	Line       string // TOKEN@HOST
	Name       string
	Advertise  string
	Out        io.Writer

	IgnoredChecks IgnoredChecks
	CheckSettings SettingsCheck
}

// Join is EnsureJoined without the outcome.
func Join(ctx context.Context, o JoinOptions) error {
	_, err := EnsureJoined(ctx, o)
	return err
}

// EnsureJoined makes this host a peer of an existing cluster and returns when it votes and serves. It also succeeds if
// the host is a peer of that cluster already.
func EnsureJoined(ctx context.Context, o JoinOptions) (Outcome, error) {
	if _, _, err := parsePeerToken(o.Line); err != nil {
		return Outcome{}, err
	}
	svc, err := openService(ctx)
	if err != nil {
		return Outcome{}, err
	}
	defer svc.close()
	id, err := peer.ReadIdentity(o.Config.StateDir)
	fresh := errors.Is(err, peer.NoIdentity)
	if err == nil {
		err = o.checkRepeat(ctx, id)
	}
	switch {
	case fresh:
	case err != nil:
		return Outcome{}, err
	case id.Phase == peer.PhaseJoining:
		fmt.Fprintf(o.Out, "resuming the unfinished join of %s\n", id.Name)
	default:
		return ensureServing(ctx, o.Config, id, svc, o.Out)
	}
	running, err := svc.active(ctx)
	if err != nil {
		return Outcome{}, err
	}
	if err := checkHost(o.Config, running, o.IgnoredChecks, o.Out); err != nil {
		return Outcome{}, err
	}
	plan, report := o.plan(ctx, id)
	report.PrintAddress(o.Out)
	if err := report.Enforce(o.Out); err != nil {
		return Outcome{}, err
	}
	if plan.client.nonce, err = o.nonceFile().ensure(); err != nil {
		return Outcome{}, err
	}
	if fresh {
		if plan.response, err = plan.client.ask(ctx, joinRequest(o.Config, plan.id)); err != nil {
			return Outcome{}, err
		}
		if err := o.writeState(plan); err != nil {
			return Outcome{}, err
		}
	}
	return Outcome{Identity: plan.id, Enrolled: true, Changed: true}, o.becomeVoter(ctx, svc, plan)
}

// writeState stores the keys that the cluster has sent, and then the identity, which makes the host a peer.
func (o JoinOptions) writeState(plan joinPlan) error {
	if plan.response.Bundle == nil {
		return fmt.Errorf("the response of %s lacks the cluster's CAs", plan.client.host)
	}
	if err := joinEncryption(o, plan.response.Encryption); err != nil {
		return err
	}
	if err := plan.response.Bundle.Write(pki.Dir(filepath.Join(o.Config.StateDir, "pki"))); err != nil {
		return err
	}
	// Always written, so that the settings of a cluster that this host belonged to before do not survive.
	if err := security.Save(o.Config.StateDir, plan.response.Security); err != nil {
		return err
	}
	if err := o.inheritSettings(plan.id, plan.response.Site); err != nil {
		return err
	}
	return peer.WriteIdentity(o.Config.StateDir, plan.id)
}

// becomeVoter starts the peer and waits until it votes and serves.
func (o JoinOptions) becomeVoter(ctx context.Context, svc *service, plan joinPlan) error {
	c, id, cl := o.Config, plan.id, plan.client
	fmt.Fprintf(o.Out, "asking %s to admit %s (%s)\n", cl.host, id.Name, id.Address)
	if err := svc.startPeer(ctx, c, id, o.Out); err != nil {
		return err
	}
	req := joinRequest(c, id)
	req.Ready = true
	err := wait(ctx, o.Out, "the cluster to promote this peer to a voter", pollPromotion(cl, plan.response.Peers, req))
	if err != nil {
		return err
	}
	if err := waitReady(ctx, o.Out, svc); err != nil {
		return err
	}
	if err := refreshAdminKubeconfig(ctx, c, id, o.Out); err != nil {
		return err
	}
	if err := markMember(c, id); err != nil {
		return err
	}
	return o.nonceFile().remove()
}

// CheckJoin asks the cluster whether it would admit this host as a new peer, and changes nothing.
func CheckJoin(ctx context.Context, o JoinOptions) error {
	_, report := o.plan(ctx, peer.Identity{})
	return report.Err()
}

func parsePeerToken(line string) (tok pki.Token, host string, err error) {
	if tok, host, err = jointoken.Parse(line); err == nil && tok.Role != pki.RolePeer {
		err = errors.New("this is a node token, for `noded join`: run `controld token --role peer` on a peer to create a peer token")
	}
	return tok, host, err
}

func joinRequest(c peer.Config, id peer.Identity) membershipapi.JoinRequest {
	return membershipapi.JoinRequest{ID: id.ID, Name: id.Name, Address: id.Address, PeerPort: c.PeerPort, APIPort: c.APIPort, EtcdPort: c.EtcdPort}
}

// joinEncryption gives a host without keys of encryption at rest those of the cluster: it
// could read no Secret without them.
func joinEncryption(o JoinOptions, keys []byte) error {
	_, err := os.Stat(first(o.Config.EncryptionConfig, defaultEncryptionConfigPath))
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r := RestoreOptions{Config: o.Config, ConfigPath: o.ConfigPath}
	return r.installEncryptionConfig(keys, func(f string, a ...any) { fmt.Fprintf(o.Out, f, a...) })
}

// refusedError is a refusal that asking again does not change.
type refusedError struct{ error }

func (e refusedError) Unwrap() error { return e.error }

type joinClient struct {
	http  http.Client
	url   string
	tok   pki.Token
	host  string
	nonce string // see joinNonceFile
	// kubernetes is the version that the requests declare for this host.
	kubernetes kubeversion.Minor
}

func newJoinClient(tok pki.Token, host string) *joinClient {
	return &joinClient{
		tok: tok, host: host, url: "https://" + host + membershipapi.JoinPath, kubernetes: kubeversion.Built,
		http: http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{TLSClientConfig: pki.PinnedTLS(tok.CAHash, nil), ForceAttemptHTTP2: true}},
	}
}

func (j *joinClient) ask(ctx context.Context, r membershipapi.JoinRequest) (*membershipapi.JoinResponse, error) {
	return j.post(ctx, r, false)
}

// dryRun asks whether the cluster would accept the request. It does not use up a single-use token.
func (j *joinClient) dryRun(ctx context.Context, r membershipapi.JoinRequest) (*membershipapi.JoinResponse, error) {
	return j.post(ctx, r, true)
}

func (j *joinClient) post(ctx context.Context, r membershipapi.JoinRequest, dryRun bool) (*membershipapi.JoinResponse, error) {
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, j.url, bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	req.Header.Set("Authorization", "Bearer "+j.tok.Bearer())
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(peer.JoinVersionHeader, strconv.Itoa(peer.JoinVersion))
	req.Header.Set(peer.JoinDryRunHeader, strconv.FormatBool(dryRun))
	req.Header.Set(peer.JoinKubernetesHeader, j.kubernetes.String())
	req.Header.Set(peer.JoinNonceHeader, j.nonce)
	resp, err := j.http.Do(req)
	if err != nil {
		return nil, j.explain(err)
	}
	defer resp.Body.Close()
	if err := checkClock(resp.Header.Get("Date"), time.Now(), j.host); err != nil {
		return nil, refusedError{err}
	}
	switch resp.StatusCode {
	case http.StatusUnauthorized:
		return nil, refusedError{fixableError{fmt.Sprintf("%s does not know the token %s: it is mistyped, has expired, or belongs to another cluster", j.host, j.tok.ID), "`controld token --role peer` on a peer makes a new one"}}
	case http.StatusForbidden:
		return nil, refusedError{fixableError{fmt.Sprintf("%s knows the token %s, but not for a peer (hardening a cluster invalidates its earlier peer tokens)", j.host, j.tok.ID), "`controld token --role peer` on a peer makes one"}}
	case http.StatusConflict, http.StatusBadRequest:
		return nil, refusedError{peer.DecodeAnswer(resp, nil)}
	}
	out := &membershipapi.JoinResponse{}
	if err := peer.DecodeAnswer(resp, out); err != nil {
		return nil, fmt.Errorf("%s: %w", j.host, err)
	}
	return out, nil
}

// explain turns a failed connection into its likely cause and the next step.
func (j *joinClient) explain(err error) error {
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, pki.ErrWrongCluster):
		return refusedError{fmt.Errorf("%s: %w: get a new join command from `controld token --role peer` on a peer of the right cluster", j.host, err)}
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return refusedError{fixableError{fmt.Sprintf("the certificate of %s is valid from %s to %s, but the clock of this host says %s",
			j.host, invalid.Cert.NotBefore.Format(time.RFC3339), invalid.Cert.NotAfter.Format(time.RFC3339), time.Now().UTC().Format(time.RFC3339)), "join with --set-clock to take the cluster's time, or correct the wrong clock with timedatectl"}}
	}
	return fixableError{fmt.Sprintf("reach %s: %v", j.host, err), "check that controld runs there and that no firewall blocks the port"}
}

// checkClock compares this host's clock with the Date header of an answer, which
// is exact to the second.
func checkClock(date string, now time.Time, host string) error {
	t, err := http.ParseTime(date)
	if err != nil {
		return nil // no Date: nothing to compare with
	}
	return resultError(preflight.ClockOffset(now, t, host))
}
