package witness

import (
	"context"
	"crypto/x509/pkix"
	"errors"
	"net/http"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const controlPlaneUser = "kube-apiserver-kubelet-client"

// Handler serves the witness's routes. The server must verify client certificates against the cluster's CA.
func (w *Witness) Handler() http.Handler {
	return hostapi.NewMux(hostapi.WitnessPort, []hostapi.Handler{
		hostapi.Handle(fencing.RenewRoute, w.serveRenewal),
		hostapi.Handle(fencing.StatusRoute, w.serveStatus),
		hostapi.Handle(fencing.RevokeRoute, w.serveRevocation),
	}, requireCaller)
}

func requireCaller(h hostapi.Handler) http.Handler {
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		client := subject(r)
		node, isNode := hostapi.NodeName(client.CommonName, client.Organization)
		switch {
		case h.Caller == hostapi.Nodes && !isNode:
			http.Error(out, "only a node may renew a lease", http.StatusForbidden)
		case h.Caller != hostapi.Nodes && client.CommonName != controlPlaneUser:
			http.Error(out, "only the control plane may inspect or revoke a lease", http.StatusForbidden)
		default:
			h.ServeHTTP(out, r.WithContext(hostapi.WithCallingNode(r.Context(), node)))
		}
	})
}

func (w *Witness) serveRenewal(ctx context.Context, request fencing.RenewRequest) (fencing.RenewResponse, error) {
	if request.Lease == "" {
		return fencing.RenewResponse{}, hostapi.WithStatus(http.StatusBadRequest, errors.New("the request must be a JSON object with a lease"))
	}
	return w.Renew(hostapi.CallingNode(ctx), request), nil
}

var errIncompleteRef = hostapi.WithStatus(http.StatusBadRequest, errors.New("the request must be a JSON object with a node and a lease"))

func (w *Witness) serveStatus(_ context.Context, ref fencing.LeaseRef) (fencing.WitnessStatus, error) {
	if ref.Node == "" || ref.Lease == "" {
		return fencing.WitnessStatus{}, errIncompleteRef
	}
	return w.Status(ref), nil
}

func (w *Witness) serveRevocation(_ context.Context, ref fencing.LeaseRef) (fencing.WitnessStatus, error) {
	if ref.Node == "" || ref.Lease == "" {
		return fencing.WitnessStatus{}, errIncompleteRef
	}
	if err := w.Revoke(ref); err != nil {
		return fencing.WitnessStatus{}, hostapi.WithStatus(http.StatusInternalServerError, err)
	}
	return w.Status(ref), nil
}

func subject(r *http.Request) pkix.Name {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return pkix.Name{}
	}
	return r.TLS.VerifiedChains[0][0].Subject
}
