package peer

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/login/directory"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// The API server's timeout does not apply before its authentication, so the route has its own.
	readTimeout      = 10 * time.Second
	directoryTimeout = 30 * time.Second
	issueTimeout     = 10 * time.Second

	resultAnnotation = "tripod.dev/login"
)

// What an anonymous client is told. It learns neither which accounts exist nor where the directory is.
var (
	errNotConfigured = errors.New("this site has no directory for logins: ask an administrator for a kubeconfig, or to set `ldap`")
	errRefused       = errors.New("the name or the password is wrong, or the account is disabled or its password has expired")
	errNoDirectory   = errors.New("the site's directory is not available: try again later, or ask an administrator to run `controld login`")
	errNotIssued     = errors.New("the password is right, but the cluster cannot issue a certificate now: try again, or ask an administrator to run `controld status`")
)

// handler serves loginapi.LoginRoute.
type handler struct {
	config func() peer.LDAPConfig
	gate   *gate
	ledger credentials.Ledger
	audit  func(*audit.Event)
	log    *slog.Logger
}

func (h handler) serve(w http.ResponseWriter, r *http.Request) {
	// Only in-process connections do not support deadlines.
	controller := http.NewResponseController(w)
	_ = controller.SetReadDeadline(time.Now().Add(readTimeout))
	_ = controller.SetWriteDeadline(time.Now().Add(readTimeout + directoryTimeout + issueTimeout + 5*time.Second))
	response, err := h.login(r)
	if err != nil {
		loginapi.LoginRoute.Errors.Write(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // Writing fails only if the client has disconnected.
}

func (h handler) login(r *http.Request) (loginapi.Response, error) {
	received := time.Now()
	request, key, err := decodeRequest(r)
	if err != nil {
		return loginapi.Response{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	config := h.config().WithDefaults()
	if !config.Set() {
		return loginapi.Response{}, errNotConfigured
	}
	// A client that disconnects must not turn a wrong guess into an outage, which would not count.
	detached, address := context.WithoutCancel(r.Context()), hostport.Host(r.RemoteAddr)
	ctx, cancel := context.WithTimeout(detached, directoryTimeout)
	defer cancel()
	p, err := h.gate.admit(ctx, config, address, request.Name, request.Password)
	record := func(code int, result string) { h.audit(newEvent(r, received, p, code, result)) }
	if throttled, ok := errors.AsType[throttledError](err); ok {
		if !throttled.isFlood {
			record(http.StatusTooManyRequests, "too many failures")
		}
		return loginapi.Response{}, hostapi.WithStatus(http.StatusTooManyRequests, throttled)
	}
	if refusal, ok := errors.AsType[directory.Refusal](err); ok {
		record(http.StatusForbidden, string(refusal))
		return loginapi.Response{}, hostapi.WithStatus(http.StatusForbidden, errRefused)
	}
	if err != nil {
		h.log.Warn("cannot check a login with the directory", "user", p.user, "address", address, "err", err)
		record(http.StatusServiceUnavailable, "the directory is not available")
		return loginapi.Response{}, errNoDirectory
	}
	response, err := h.issue(detached, credentials.Request{
		User: p.user, Groups: p.groups, PublicKey: key, Lifetime: time.Duration(config.Lifetime), Source: credentials.FromLogin, Address: address,
	})
	if err != nil {
		h.log.Warn("cannot issue the certificate for a login", "user", p.user, "err", err)
		record(http.StatusServiceUnavailable, "no certificate could be issued")
		return loginapi.Response{}, errNotIssued
	}
	record(http.StatusOK, "accepted")
	return response, nil
}

func decodeRequest(r *http.Request) (loginapi.Request, crypto.PublicKey, error) {
	request, err := loginapi.LoginRoute.Decode(r)
	if err != nil { // The decoder's error can quote the password.
		return request, nil, errors.New("the request is not a login of at most 8 KiB: use `kubectl tripod login`")
	}
	csr, err := x509.ParseCertificateRequest(request.CSR)
	if err != nil {
		return request, nil, errors.New("the request has no valid CSR: use `kubectl tripod login`")
	}
	key, isECDSA := csr.PublicKey.(*ecdsa.PublicKey)
	if !isECDSA || key.Curve != elliptic.P256() || csr.CheckSignature() != nil {
		return request, nil, errors.New("the CSR must be signed with its own ECDSA P-256 key")
	}
	return request, key, nil
}

func (h handler) issue(ctx context.Context, request credentials.Request) (loginapi.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, issueTimeout)
	defer cancel()
	certificate, err := h.ledger.Issue(ctx, request)
	if err != nil {
		return loginapi.Response{}, err
	}
	ca, err := h.ledger.Authority()
	if err != nil {
		return loginapi.Response{}, err
	}
	return loginapi.Response{Certificate: string(certificate), Authorities: string(ca.TrustPEM())}, nil
}

// newEvent describes an attempt. It omits a name that the directory does not know, which is often a password.
func newEvent(r *http.Request, received time.Time, p person, code int, result string) *audit.Event {
	return &audit.Event{
		Level: audit.LevelMetadata, AuditID: uuid.NewUUID(), Stage: audit.StageResponseComplete,
		RequestURI: loginapi.LoginRoute.Path, Verb: "login",
		User:      authenticationv1.UserInfo{Username: cmp.Or(p.user, user.Anonymous), Groups: p.groups},
		SourceIPs: []string{hostport.Host(r.RemoteAddr)}, UserAgent: health.Truncate(r.UserAgent(), 256),
		ResponseStatus:           &metav1.Status{Code: int32(code)},
		RequestReceivedTimestamp: metav1.NewMicroTime(received), StageTimestamp: metav1.NowMicro(),
		Annotations: map[string]string{resultAnnotation: result},
	}
}
