package peer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The nodes' routes bypass the API server's priority and fairness and its timeout, so they have limits of their own.
const (
	maxRequestsPerNode = 8
	maxIDLength        = 128
	maxBonds           = 16
	maxProblemLength   = 1024
)

// serveSync checks and applies a node's request.
func (m *Manager) serveSync(ctx context.Context, request fencing.SyncRequest) (fencing.SyncResponse, error) {
	if err := validateSync(request); err != nil {
		return fencing.SyncResponse{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	request.Report.Problem = printable(request.Report.Problem, maxProblemLength)
	request.Report.Watchdog = printable(request.Report.Watchdog, maxIDLength)
	request.Report.Bonds = request.Report.Bonds[:min(len(request.Report.Bonds), maxBonds)]
	for i, bond := range request.Report.Bonds {
		request.Report.Bonds[i].Name = printable(bond.Name, maxIDLength)
	}
	node := hostapi.CallingNode(ctx)
	response, err := m.sync(ctx, node, request)
	switch {
	case errors.Is(err, fencing.ErrStaleRequest):
		err = hostapi.WithStatus(http.StatusConflict, err)
	case apierrors.IsNotFound(err):
		err = hostapi.WithStatus(http.StatusNotFound, fmt.Errorf("node %s is not registered: see `noded status`", node))
	}
	return response, err
}

func (m *Manager) serveSuspects(ctx context.Context, report fencing.SuspectReport) (hostapi.None, error) {
	m.reportSuspects(hostapi.CallingNode(ctx), report)
	return hostapi.None{}, nil
}

// limitPerNode limits the number of a node's requests in progress, and the time for reading each one.
func (m *Manager) limitPerNode(h hostapi.Handler) hostapi.Handler {
	return hostapi.Handler{Spec: h.Spec, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node := hostapi.CallingNode(r.Context())
		if !m.requests.acquire(node) {
			h.Errors.Write(w, hostapi.WithStatus(http.StatusTooManyRequests, fmt.Errorf("node %s has too many fencing requests in progress", node)))
			return
		}
		defer m.requests.release(node)
		// A request whose sender lost power must not hold its slot. Only test recorders lack deadlines.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(h.Timeout))
		h.ServeHTTP(w, r)
	})}
}

func validateSync(r fencing.SyncRequest) error {
	ids := append([]string{r.Holder, r.Lease, r.CleanedUp, r.Report.WitnessID}, r.Exempt...)
	switch {
	case r.Holder == "" || r.Sequence == 0:
		return errors.New("the request needs a holder and a sequence number")
	case slices.ContainsFunc(ids, func(id string) bool { return len(id) > maxIDLength }):
		return fmt.Errorf("an ID in the request is longer than %d bytes", maxIDLength)
	case r.ArmedFor != 0 && (r.Armed || r.ArmedFor <= fencing.Duration || r.ArmedFor > fencing.MaxLeaseTime):
		return fmt.Errorf("the lease time %v is not valid in this request", r.ArmedFor)
	case r.Report.WitnessPort < 0 || r.Report.WitnessPort > math.MaxUint16:
		return fmt.Errorf("the witness port %d is out of range", r.Report.WitnessPort)
	}
	return nil
}

// printable makes a node's text safe for an operator's terminal.
func printable(text string, maxBytes int) string {
	return health.Printable(text[:min(len(text), maxBytes)])
}

// Routes returns the routes of `controld fencing`, and those that other hosts call.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		m.limitPerNode(hostapi.Handle(fencing.SyncRoute, m.serveSync)),
		m.limitPerNode(hostapi.Handle(fencing.SuspectsRoute, m.serveSuspects)),
		hostapi.Handle(fencingapi.FencingRoute, func(ctx context.Context, _ hostapi.None) (fencingapi.FencingStatus, error) {
			stale := m.cfg.Records.ReadIndex(ctx) != nil
			status, err := m.Status()
			if stale {
				status.Warnings = append(status.Warnings, "this peer reaches no quorum, so this status may be out of date: see `controld status`")
			}
			return status, err
		}),
		hostapi.Handle(fencingapi.SettingsRoute, hostapi.NoRequest(m.currentSettings)),
		hostapi.Handle(fencingapi.SetFencingRoute, hostapi.NoResponse(m.Configure)),
		hostapi.Handle(fencingapi.FenceNodeRoute, hostapi.NoResponse(func(ctx context.Context, q fencingapi.FenceNodeRequest) error {
			return m.FenceNode(ctx, q.Node)
		})),
	}
}

// requestLimiter counts the requests in progress by node, so that one node cannot delay the others.
type requestLimiter struct {
	mu       sync.Mutex
	inFlight map[string]int
}

func (l *requestLimiter) acquire(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight[node] >= maxRequestsPerNode {
		return false
	}
	if l.inFlight == nil {
		l.inFlight = map[string]int{}
	}
	l.inFlight[node]++
	return true
}

func (l *requestLimiter) release(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight[node]--; l.inFlight[node] == 0 {
		delete(l.inFlight, node)
	}
}
