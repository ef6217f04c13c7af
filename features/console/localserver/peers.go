package localserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// failoverDelay is how long a peer may be silent before the others are asked too. It is less than the page waits.
	failoverDelay = 1200 * time.Millisecond
	// readyPeerWait is how long the answer of a peer without a leader is held back for a better one.
	readyPeerWait = 700 * time.Millisecond
	pageTimeout   = 15 * time.Second
	maxServers    = 16
)

// Peers asks the server of a kubeconfig. If that fails, it asks the peers that the last answer has named, and stays with
// the one that answers. It is safe for concurrent use.
type Peers struct {
	client *http.Client
	// configured is the kubeconfig's server, which may be a virtual IP.
	configured string
	// follow is set if the kubeconfig has the cluster's CA. Otherwise another address would get the credential unverified.
	follow bool

	mu      sync.Mutex
	current string
	learned []string
}

// NewPeers makes no request.
func NewPeers(config *rest.Config) (*Peers, error) {
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return nil, err
	}
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	withoutRedirects := *client // The transport would add the credential to a redirected request.
	withoutRedirects.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	address := strings.TrimSuffix(server.String(), "/")
	verified := server.Scheme == "https" && !config.Insecure && (config.CAFile != "" || len(config.CAData) > 0)
	return &Peers{client: &withoutRedirects, configured: address, current: address, follow: verified}, nil
}

// Connect makes the first request. It checks the credential, learns the other peers, and makes the peer read what the
// first page needs. Its error says what to do, and can quote the server.
func (p *Peers) Connect(ctx context.Context) error {
	_, err := p.Page(ctx, consoleapi.Query{View: consoleapi.ViewOverview})
	if err == nil {
		return nil
	}
	if failure := FailureOf(err); failure.Reason != consoleapi.ReasonUnreachable {
		return errors.New(failure.Message)
	}
	return fmt.Errorf("the console needs an answer from %s to start: %s; name another peer with --server https://ADDRESS:6443, or run `controld status` on a peer",
		p.configured, messageOf(err))
}

// Send implements hostapi.Target for the peer that has last answered.
func (p *Peers) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	current, _ := p.servers()
	return hostapi.Endpoint{Client: p.client, URL: current}.Send(route, r)
}

func (p *Peers) servers() (current string, others []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	others = append(slices.Clone(p.learned), p.configured)
	slices.Sort(others)
	return p.current, slices.DeleteFunc(slices.Compact(others), func(server string) bool { return server == p.current })
}

func (p *Peers) use(r reply) consoleapi.Page {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.current = r.server
	if servers := r.answer.Servers; p.follow && len(servers) > 0 {
		p.learned = slices.DeleteFunc(servers[:min(len(servers), maxServers)], func(server string) bool { return !strings.HasPrefix(server, "https://") })
	}
	return r.answer.Page
}

type reply struct {
	server string
	answer consoleapi.Answer
	err    error
}

// Page returns the answer of a peer that sees a leader, or else of any peer.
func (p *Peers) Page(ctx context.Context, q consoleapi.Query) (consoleapi.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	current, others := p.servers()
	replies, pending := make(chan reply, 1+len(others)), 0
	ask := func(servers ...string) {
		for _, server := range servers {
			pending++
			go func() {
				answer, err := hostapi.Call(ctx, hostapi.Endpoint{Client: p.client, URL: server}, consoleapi.Route, q)
				replies <- reply{server, answer, err}
			}()
		}
	}
	ask(current)
	var best *reply
	var giveUp <-chan time.Time
	for askOthers := time.After(failoverDelay); pending > 0; {
		select {
		case <-askOthers:
		case <-giveUp:
			pending = 0
			continue
		case r := <-replies:
			if pending--; r.err == nil && r.answer.Ready {
				return p.use(r), nil
			}
			if best == nil || r.rank() > best.rank() {
				best = &r
			}
			if giveUp == nil && r.rank() >= rankRefusal {
				giveUp = time.After(readyPeerWait)
			}
		}
		ask(others...)
		others = nil
	}
	if best.err != nil {
		return consoleapi.Page{}, best.err
	}
	return p.use(*best), nil
}

// The ranks of replies, from the least to the most telling.
const (
	rankSilence = iota
	rankError
	rankRefusal
	rankAnswer
)

func (r reply) rank() int {
	switch code := statusCode(r.err); {
	case r.err == nil:
		return rankAnswer
	case code == http.StatusUnauthorized, code == http.StatusForbidden:
		return rankRefusal
	case errors.Is(r.err, hostapi.ErrUnreachable):
		return rankSilence
	}
	return rankError
}
