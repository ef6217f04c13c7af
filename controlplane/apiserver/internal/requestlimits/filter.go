// Package requestlimits refuses a request that is past the input limits before any handler decodes it, and makes the
// others wait for the memory that they will need. docs/reference/input-limits.md states the limits.
package requestlimits

import (
	"bytes"
	"errors"
	"math"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// The peak memory of a request in bytes, for each unit of its input. A write holds its object in several forms.
const (
	costPerBodyByte    = 16
	costPerValue       = 300
	costPerListItem    = 1000
	costPerPunctuation = 600 // in the syntax tree of YAML
	// These are for each stored byte of the objects that a request reads or changes.
	writeCost, readCost, listCost = 96, 24, 12
	// These multiply the cost of reading if the response is YAML or indented JSON.
	yamlCostFactor, indentedCostFactor = 8, 2
)

const (
	// maxUnreservedBody is the size up to which a body is received without waiting.
	maxUnreservedBody = 64 << 10
	// slowWriteCost is the cost from which a write counts as slow. Some of upstream's validation and merging takes time that
	// grows with the square of a list's length.
	slowWriteCost = 8 << 20
	// Upstream answers a write that is cancelled or takes about writeTimeout, but cannot stop the work on it. Not all of
	// that work calls requestmemory.Hold, so such a write keeps its memory for a second for each abandonedCostPerSecond.
	writeTimeout           = 33 * time.Second
	abandonedCostPerSecond = 1 << 20
)

// Config describes the server.
type Config struct {
	Server *genericapiserver.Config
	// Memory is the peer's in bytes, or 0 if that is unknown.
	Memory int64
	// Schemes have the built-in types.
	Schemes []*runtime.Scheme
	// StoredSize returns the stored size of an object in bytes, or 0 if it does not exist.
	StoredSize func(resource schema.GroupResource, namespace, name string) int
	// CheckServed returns the reason for which a resource is not served, or nil. It may be nil.
	CheckServed func(schema.GroupResource) error
	// IsSystemUser reports whether a user is a node or a part of the control plane.
	IsSystemUser func(user.Info) bool
}

type filter struct {
	Config
	next http.Handler
	// A request reserves from bodies first and then from work, so that no two requests wait for each other.
	bodies, work         *requestmemory.Budget
	events, watchBuffers *requestmemory.Budget
	// open is nil for nodes and the control plane, whose watches follow from the stored objects.
	open *requestmemory.OpenRequests
	// maxListMemory is the memory from which a list that is not streamed is refused.
	maxListMemory int64
}

// Filter belongs after authorization. Nodes and the control plane have budgets of their own, so that no number of other
// users can make them wait.
func Filter(next http.Handler, c Config) http.Handler {
	if c.Memory == 0 {
		c.Memory = math.MaxInt64
	}
	users, system := newFilter(next, c), newFilter(next, c)
	users.open = requestmemory.NewOpenRequests(c.Memory)
	system.maxListMemory = math.MaxInt64 // A controller cannot follow the advice to ask for less.
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if who, ok := request.UserFrom(r.Context()); ok && c.IsSystemUser(who) {
			system.ServeHTTP(w, r)
			return
		}
		users.ServeHTTP(w, r)
	})
}

func newFilter(next http.Handler, c Config) *filter {
	return &filter{
		Config: c, next: next, maxListMemory: c.Memory / 2,
		bodies: requestmemory.NewBudget(c.Memory / 32), work: requestmemory.NewBudget(c.Memory / 4),
		events: requestmemory.NewBudget(c.Memory / 16), watchBuffers: requestmemory.NewBudget(c.Memory / 16),
	}
}

func (f *filter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	info, ok := request.RequestInfoFrom(r.Context())
	if !ok || !info.IsResourceRequest {
		f.next.ServeHTTP(w, r)
		return
	}
	if err := f.serve(w, r, info); err != nil {
		responsewriters.ErrorNegotiated(statusOf(err), f.Server.Serializer, schema.GroupVersion{}, w, r)
	}
}

// serve returns an error only if it has written no response.
func (f *filter) serve(w http.ResponseWriter, r *http.Request, info *request.RequestInfo) error {
	if f.CheckServed != nil {
		if err := f.CheckServed(resourceOf(info)); err != nil {
			return apierrors.NewServiceUnavailable(err.Error())
		}
	}
	switch {
	case info.Verb == "watch":
		ctx, release := requestmemory.WithWatchBuffers(r.Context(), f.watchBuffers)
		defer release()
		return f.serveOpen(w, r.WithContext(requestmemory.WithWatch(ctx, f.events, w)))
	case f.Server.LongRunningFunc(r, info): // A body that is proxied to a pod is not decoded.
		return f.serveOpen(w, r)
	}
	return f.serveWithMemory(w, r, info)
}

func (f *filter) serveOpen(w http.ResponseWriter, r *http.Request) error {
	if f.open == nil {
		f.next.ServeHTTP(w, r)
		return nil
	}
	return f.open.Serve(w, r, f.next)
}

func resourceOf(info *request.RequestInfo) schema.GroupResource {
	return schema.GroupResource{Group: info.APIGroup, Resource: info.Resource}
}

func statusOf(err error) error {
	switch {
	case errors.Is(err, inputlimit.ErrExceeded):
		return apierrors.NewRequestEntityTooLargeError(err.Error())
	case errors.Is(err, inputlimit.ErrInvalidProtobuf):
		return apierrors.NewBadRequest("cannot decode the body: " + err.Error())
	}
	return err
}

func (f *filter) serveWithMemory(w http.ResponseWriter, r *http.Request, info *request.RequestInfo) error {
	isWrite := r.Method != http.MethodGet && r.Method != http.MethodHead
	cost := int64(0)
	if isWrite && r.ContentLength != 0 {
		if size := f.largeBodySize(r); size > 0 {
			received := f.bodies.NewReservation(r.Context())
			defer received.Release()
			if err := received.Grow(r.Context(), size); err != nil {
				return err
			}
		}
		var err error
		if cost, err = f.bodyCost(r, info); err != nil {
			return err
		}
	}
	isList := info.Verb == "list" || info.Verb == "deletecollection"
	if !isList && info.Name != "" {
		cost += f.storedCost(r, info, isWrite)
	}
	if !isList && cost <= requestmemory.Negligible {
		f.next.ServeHTTP(w, r)
		return nil
	}

	work := &requestmemory.Request{Reservation: f.work.NewReservation(r.Context()), MaxListMemory: f.maxListMemory}
	defer work.Reservation.Release()
	if isList {
		work.ListCost = listCost * formatFactor(r)
	}
	grow := work.Reservation.Grow
	if isWrite && cost >= slowWriteCost {
		grow = work.Reservation.GrowSlow
	}
	if cost > requestmemory.Negligible {
		if err := grow(r.Context(), cost); err != nil {
			return err
		}
	}
	began := time.Now()
	f.next.ServeHTTP(w, r.WithContext(requestmemory.WithRequest(r.Context(), work)))
	if isWrite && (r.Context().Err() != nil || time.Since(began) > writeTimeout) && work.Reservation.Retain() {
		time.AfterFunc(time.Duration(cost/abandonedCostPerSecond)*time.Second, work.Reservation.Release)
	}
	return nil
}

// largeBodySize returns 0 for a small body.
func (f *filter) largeBodySize(r *http.Request) int64 {
	switch {
	case r.ContentLength > maxUnreservedBody:
		return min(r.ContentLength, f.Server.MaxRequestBodyBytes)
	case r.ContentLength < 0: // The client has not stated the length.
		if _, small := PeekBody(r, maxUnreservedBody); !small {
			return f.Server.MaxRequestBodyBytes
		}
	}
	return 0
}

// bodyCost receives and checks the body.
func (f *filter) bodyCost(r *http.Request, info *request.RequestInfo) (int64, error) {
	body, complete := PeekBody(r, f.Server.MaxRequestBodyBytes)
	if !complete { // The handler reports a body that is too large or cannot be read. An aggregated API may accept a larger one.
		return 0, nil
	}
	format := formatOf(r, body)
	if treeCost := syntaxTreeCost(body, format); treeCost > requestmemory.Negligible {
		tree := f.work.NewReservation(r.Context())
		defer tree.Release()
		if err := tree.Grow(r.Context(), treeCost); err != nil {
			return 0, err
		}
	}
	shape, err := f.measure(body, format, info)
	if err != nil {
		return 0, err
	}
	return int64(costPerBodyByte*len(body) + costPerValue*shape.Values + costPerListItem*shape.ListItems + shape.PathBytes), nil
}

func syntaxTreeCost(body []byte, format bodyFormat) int64 {
	switch {
	case format == cborBody:
		return costPerValue * int64(min(len(body), inputlimit.Request.Values))
	case format != yamlBody:
		return 0
	case inputlimit.MayHaveAliases(body) || bytes.IndexByte(body, 0) >= 0: // The second is UTF-16.
		return costPerPunctuation * int64(inputlimit.Request.Punctuation)
	}
	return int64(costPerBodyByte*len(body) + costPerPunctuation*inputlimit.CountPunctuation(body))
}

func (f *filter) storedCost(r *http.Request, info *request.RequestInfo, isWrite bool) int64 {
	size := int64(f.StoredSize(resourceOf(info), info.Namespace, info.Name))
	if isWrite {
		return size * max(writeCost, readCost*formatFactor(r))
	}
	return size * readCost * formatFactor(r)
}

func formatFactor(r *http.Request) int64 {
	switch {
	case strings.Contains(strings.ToLower(r.Header.Get("Accept")), "yaml"):
		return yamlCostFactor
	case splice.MayBeIndented(r):
		return indentedCostFactor
	}
	return 1
}
