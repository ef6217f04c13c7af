package bmc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
)

const (
	redfishDialTimeout    = 5 * time.Second
	redfishRequestTimeout = 20 * time.Second
	maxResponseBytes      = 1 << 20
	maxRedirects          = 3
)

// redfishClient sends requests to one BMC and to no other host. It uses basic authentication, because a session that a
// crash leaves open occupies one of the BMC's few slots.
type redfishClient struct {
	login    machine.Login
	password string
	base     *url.URL
	// transport is used directly, so that no redirect is followed without a check. It has no proxy.
	transport *http.Transport
}

func newRedfishClient(spec machine.Redfish, password string) *redfishClient {
	return &redfishClient{
		login: spec.Login, password: password,
		base: &url.URL{Scheme: "https", Host: strings.TrimSuffix(withDefaultPort(spec.Address, "443"), ":443"), Path: "/"},
		transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: redfishDialTimeout}).DialContext,
			TLSHandshakeTimeout: redfishRequestTimeout,
			TLSClientConfig:     pinnedTLSConfig(spec.Fingerprint),
		},
	}
}

// pinnedTLSConfig trusts one certificate, whatever its issuer, names and dates are.
func pinnedTLSConfig(pinned string) *tls.Config {
	// Some BMCs offer only the RSA key exchange. Go picks these suites last, whatever their position is.
	suites := []uint16{
		tls.TLS_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA,
	}
	for _, suite := range tls.CipherSuites() {
		suites = append(suites, suite.ID)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, CipherSuites: suites,
		InsecureSkipVerify: true, // VerifyConnection replaces the check of the chain.
		VerifyConnection: func(state tls.ConnectionState) error {
			seen := strings.ReplaceAll(fmt.Sprintf("% X", sha256.Sum256(state.PeerCertificates[0].Raw)), " ", ":")
			if strings.EqualFold(strings.ReplaceAll(seen, ":", ""), strings.ReplaceAll(pinned, ":", "")) {
				return nil
			}
			return fmt.Errorf("%w: its SHA-256 fingerprint is %s; if the BMC's own console shows the same, set it as the Machine's spec.redfish.fingerprint", ErrUntrusted, seen)
		},
	}
}

// resolve returns the URL of a link or redirect that stays on the BMC.
func (c *redfishClient) resolve(link string) (string, error) {
	target, err := c.base.Parse(link)
	if err != nil || link == "" || target.Scheme != "https" || !strings.EqualFold(strings.TrimSuffix(target.Host, ":443"), c.base.Host) {
		return "", fmt.Errorf("%w: the BMC refers to %.100q, which is not on %s; set the Machine's address to the one that the BMC uses", ErrRejected, link, c.base.Host)
	}
	return target.String(), nil
}

func (c *redfishClient) get(ctx context.Context, link string, into any) error {
	body, err := c.do(ctx, http.MethodGet, link, nil)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("the answer of %s for %.100q is not valid Redfish (%w): check the Machine's address", c.base.Host, link, err)
	}
	return nil
}

// do returns the body of a successful response. It follows redirects within the BMC, and keeps the method.
func (c *redfishClient) do(ctx context.Context, method, link string, payload []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, redfishRequestTimeout)
	defer cancel()
	for range maxRedirects + 1 {
		request, err := c.newRequest(ctx, method, link, payload)
		if err != nil {
			return nil, err
		}
		response, err := c.transport.RoundTrip(request)
		if errors.Is(err, ErrUntrusted) {
			return nil, err
		}
		if err != nil {
			return nil, unreachableError(c.base.Host, err)
		}
		body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
		_ = response.Body.Close()
		switch {
		case err != nil:
			return nil, unreachableError(c.base.Host, err)
		case response.StatusCode/100 == 2:
			return body, nil
		case response.StatusCode/100 != 3:
			return nil, c.statusError(method, request.URL.Path, response.StatusCode, body)
		}
		link = response.Header.Get("Location")
	}
	return nil, fmt.Errorf("%w: the BMC at %s redirects in a loop", ErrRejected, c.base.Host)
}

// newRequest sets no If-Match header, because iDRAC rejects actions that have one.
func (c *redfishClient) newRequest(ctx context.Context, method, link string, payload []byte) (*http.Request, error) {
	target, err := c.resolve(link)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(payload))
	if err != nil {
		return nil, err
	}
	request.SetBasicAuth(c.login.Username, c.password)
	request.Header.Set("Accept", "application/json")
	request.Header.Set("OData-Version", "4.0")
	if payload != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	return request, nil
}

func (c *redfishClient) statusError(method, path string, code int, body []byte) error {
	message := errorMessage(body)
	detail := fmt.Sprintf("%.100q returned HTTP %d %.200q", path, code, message)
	switch {
	case code == http.StatusUnauthorized:
		return loginError(c.login)
	case code == http.StatusConflict, code == http.StatusServiceUnavailable, code == http.StatusTooManyRequests,
		strings.Contains(message, "InvalidOperationForSystemState"):
		return fmt.Errorf("%w: %s; if this lasts, close its other sessions or restart the BMC", ErrBusy, detail)
	case code == http.StatusForbidden:
		return fmt.Errorf("%w: %s; check the account's role and the BMC's license, or use IPMI", ErrRejected, detail)
	case code < http.StatusInternalServerError && method == http.MethodGet: // A BMC that is starting answers with 400 or 404.
		return fmt.Errorf("%w: %s; if this lasts, check that Redfish is enabled, or use IPMI", ErrBusy, detail)
	case code < http.StatusInternalServerError:
		return fmt.Errorf("%w: %s; check that Redfish is enabled, or use IPMI", ErrRejected, detail)
	}
	return fmt.Errorf("the BMC failed: %s; if this lasts, restart the BMC", detail)
}

// errorMessage returns the most specific message of a Redfish error response.
func errorMessage(body []byte) string {
	var response struct {
		Error struct {
			Message string
			Details []struct{ MessageID, Message string } `json:"@Message.ExtendedInfo"`
		}
	}
	_ = json.Unmarshal(body, &response) // The status code is reported in any case.
	if details := response.Error.Details; len(details) > 0 {
		return strings.TrimSpace(details[0].MessageID + " " + details[0].Message)
	}
	return response.Error.Message
}
