package jointoken

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// DiscoveryPath is the URL path of DiscoveryHandler on every peer. It needs no other authentication.
const DiscoveryPath = "/tripod/v1/discovery"

const maxMessageSize = 4096

// discoveryRequest proves that the client knows the secret, so that strangers get no HMAC to guess the secret from.
type discoveryRequest struct {
	TokenID string `json:"tokenID"`
	Nonce   string `json:"nonce"`
	MAC     []byte `json:"mac"`
}

type discoveryResponse struct {
	CAHash string `json:"caHash"`
	MAC    []byte `json:"mac"`
}

func sign(secret string, fields ...string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(DiscoveryPath + "\x00" + strings.Join(fields, "\x00")))
	return mac.Sum(nil)
}

// Resolve returns a pre-shared token with the CA hash of the cluster at server (HOST:PORT). It returns any other token
// unchanged. trusted are the CAs of the cluster that this host has already joined, if any. If the server has a
// certificate from one of them, the token need not be valid any more.
func Resolve(ctx context.Context, token pki.Token, server string, trusted []*x509.Certificate) (pki.Token, error) {
	if token.CAHash != "" {
		return token, nil
	}
	nonce := rand.Text()
	response, err := post(ctx, server, discoveryRequest{token.ID, nonce, sign(token.Secret, "request", nonce)})
	if err != nil {
		return token, fmt.Errorf("reach the cluster at %s: %w: check that controld runs there and that no firewall blocks the port", server, err)
	}
	defer response.Body.Close()
	for _, ca := range trusted {
		if hash := pki.HashCA(ca); pki.PinnedTLS(hash, nil).VerifyConnection(*response.TLS) == nil {
			token.CAHash = hash
			return token, nil
		}
	}
	switch {
	case response.StatusCode >= http.StatusInternalServerError, response.StatusCode == http.StatusTooManyRequests:
		return token, fmt.Errorf("%s cannot check the token now (HTTP status %d): see `controld status` there", server, response.StatusCode)
	case response.StatusCode != http.StatusOK:
		return token, fmt.Errorf("%s does not know the token %s: it is mistyped, has expired, or belongs to another cluster; `controld token --role %s` on a peer makes a new one", server, token.ID, token.Role)
	}
	var answer discoveryResponse
	err = json.NewDecoder(io.LimitReader(response.Body, maxMessageSize)).Decode(&answer)
	if err != nil || !hmac.Equal(answer.MAC, sign(token.Secret, "response", nonce, answer.CAHash)) {
		return token, fmt.Errorf("%s did not prove that it knows the token %s: check that this is the address of a peer", server, token.ID)
	}
	token.CAHash = answer.CAHash
	return token, nil
}

func post(ctx context.Context, server string, message discoveryRequest) (*http.Response, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+server+DiscoveryPath, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	client := http.Client{
		Timeout:       15 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		// The CA is not known yet. The request does not contain the secret, and an HMAC authenticates the response.
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: pki.ServerName, InsecureSkipVerify: true}},
	}
	return client.Do(request)
}

// DiscoveryHandler answers the requests of Resolve. The function returns the valid token with the given ID, including the
// current CA hash, or a zero token if there is none.
type DiscoveryHandler func(ctx context.Context, id string) (pki.Token, error)

func (lookup DiscoveryHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request discoveryRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessageSize)).Decode(&request); err != nil {
		http.Error(w, "the discovery request is malformed", http.StatusBadRequest)
		return
	}
	token, err := lookup(r.Context(), request.TokenID)
	switch {
	case err != nil:
		http.Error(w, "this peer cannot read the join tokens", http.StatusServiceUnavailable)
	case token.Secret == "" || !hmac.Equal(request.MAC, sign(token.Secret, "request", request.Nonce)):
		http.Error(w, "the token is unknown or has expired", http.StatusUnauthorized)
	default:
		w.Header().Set("Content-Type", "application/json")
		// Encoding fails only if the client has disconnected.
		_ = json.NewEncoder(w).Encode(discoveryResponse{token.CAHash, sign(token.Secret, "response", request.Nonce, token.CAHash)})
	}
}
