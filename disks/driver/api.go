package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/disks"
)

// method is one of disks.Methods, from JSON to JSON.
type method func(context.Context, []byte) ([]byte, error)

func over[Q, S any, Req interface {
	*Q
	proto.Message
}, Res interface {
	*S
	proto.Message
}](call func(context.Context, Req) (Res, error)) method {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		req := Req(new(Q))
		if err := protojson.Unmarshal(body, req); err != nil {
			return nil, disks.Errorf(disks.InvalidArgument, "read the request: %w", err)
		}
		res, err := call(ctx, req)
		if err != nil {
			return nil, err
		}
		return protojson.Marshal(res)
	}
}

func (d *Driver) methods() map[string]method {
	return map[string]method{
		"CreateVolume": over(d.CreateVolume), "DeleteVolume": over(d.DeleteVolume), "ControllerExpandVolume": over(d.ControllerExpandVolume),
		"CreateSnapshot": over(d.CreateSnapshot), "DeleteSnapshot": over(d.DeleteSnapshot), "ListSnapshots": over(d.ListSnapshots),
		"GetCapacity": over(d.GetCapacity), "ValidateVolumeCapabilities": over(d.ValidateVolumeCapabilities),
		disks.DeleteUntouched: over(d.deleteUntouched),
	}
}

// answers is how long a pool may take to say how it is: its disk may hang.
const answers = 5 * time.Second

// Pools says how the pools are, in the order of their names.
func (d *Driver) Pools(ctx context.Context) disks.Pools {
	names := d.names()
	all := make([]chan disks.Pool, len(names))
	for i, name := range names {
		all[i] = make(chan disks.Pool, 1)
		go func() { all[i] <- d.cfg.Pools[name].Pool(ctx) }()
	}
	out := disks.Pools{Pools: make([]disks.Pool, len(names))}
	late, cancel := context.WithTimeout(context.Background(), answers)
	defer cancel()
	for i, name := range names {
		select {
		case out.Pools[i] = <-all[i]:
		case <-late.Done():
			select {
			case out.Pools[i] = <-all[i]: // it answered while another pool used up the time
			default:
				out.Pools[i] = disks.Pool{Name: name, Message: fmt.Sprintf("pool %s: its disk has not answered for %v", name, answers)}
			}
		}
	}
	return out
}

// Volumes lists the volumes of the pools that work, in the order of their handles. Nobody may take
// one for gone that is missing here.
func (d *Driver) Volumes() (out disks.Volumes) {
	for _, pool := range d.names() {
		all, err := d.cfg.Pools[pool].Volumes()
		if err != nil {
			continue // the pool itself says what is wrong with it
		}
		for _, v := range all {
			out.Volumes = append(out.Volumes, disks.Listed{Handle: disks.Handle(pool, v.Name), Size: v.Size, FSType: v.FSType, Created: v.Created, Owner: v.Owner, Blank: v.Blank})
		}
	}
	slices.SortFunc(out.Volumes, func(a, b disks.Listed) int { return strings.Compare(a.Handle, b.Handle) })
	return out
}

// Handler serves what package disks says is under disks.Path. Who may ask is the business of
// the server that it is part of.
func (d *Driver) Handler() http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET "+disks.Path+"pools", func(w http.ResponseWriter, r *http.Request) {
		b, err := json.Marshal(d.Pools(r.Context()))
		reply(w, b, err)
	})
	m.HandleFunc("GET "+disks.Path+"volumes", func(w http.ResponseWriter, _ *http.Request) {
		b, err := json.Marshal(d.Volumes())
		reply(w, b, err)
	})
	methods := d.methods()
	m.HandleFunc("POST "+disks.Path+"{method}", func(w http.ResponseWriter, r *http.Request) {
		call, ok := methods[r.PathValue("method")]
		if !ok {
			reply(w, nil, disks.Errorf(disks.Unimplemented, "%s is none of %s", r.URL.Path, strings.Join(disks.Methods, ", ")))
			return
		}
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil {
			reply(w, nil, disks.Errorf(disks.InvalidArgument, "read the request: %w", err))
			return
		}
		b, err := call(r.Context(), body)
		reply(w, b, err)
	})
	return m
}

var statuses = map[disks.Code]int{
	disks.InvalidArgument: http.StatusBadRequest, disks.OutOfRange: http.StatusBadRequest, disks.NotFound: http.StatusNotFound,
	disks.AlreadyExists: http.StatusConflict, disks.Aborted: http.StatusConflict, disks.FailedPrecondition: http.StatusConflict,
	disks.ResourceExhausted: http.StatusInsufficientStorage, disks.Unimplemented: http.StatusNotImplemented, disks.Unavailable: http.StatusServiceUnavailable,
	disks.Internal: http.StatusInternalServerError,
}

func reply(w http.ResponseWriter, body []byte, err error) {
	code := http.StatusOK
	if err != nil {
		var e *disks.Error
		out := disks.Error{Code: disks.Internal, Message: err.Error()}
		if errors.As(err, &e) {
			out.Code = e.Code
		}
		code = statuses[out.Code]
		body, _ = json.Marshal(out) // of two texts
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(body) // who asked may have gone
}
