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

	"github.com/tripod-cluster/tripod/api/disks"
)

const maxRequestBytes = 1 << 20

// jsonMethod implements one of disks.Methods with a JSON request and a JSON response.
type jsonMethod func(context.Context, []byte) ([]byte, error)

func jsonHandler[Q, S any, Req interface {
	*Q
	proto.Message
}, Res interface {
	*S
	proto.Message
}](call func(context.Context, Req) (Res, error)) jsonMethod {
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

func (d *Driver) jsonMethods() map[string]jsonMethod {
	return map[string]jsonMethod{
		"CreateVolume": jsonHandler(d.CreateVolume), "DeleteVolume": jsonHandler(d.DeleteVolume), "ControllerExpandVolume": jsonHandler(d.ControllerExpandVolume),
		"CreateSnapshot": jsonHandler(d.CreateSnapshot), "DeleteSnapshot": jsonHandler(d.DeleteSnapshot), "ListSnapshots": jsonHandler(d.ListSnapshots),
		"GetCapacity": jsonHandler(d.GetCapacity), "ValidateVolumeCapabilities": jsonHandler(d.ValidateVolumeCapabilities),
		disks.DeleteUntouched: jsonHandler(d.deleteIfNeverWritten),
	}
}

// poolStatusTimeout limits how long a pool may take to report its status, because its disk may hang.
const poolStatusTimeout = 5 * time.Second

// Pools returns the status of every pool, sorted by name.
func (d *Driver) Pools(ctx context.Context) disks.Pools {
	names := d.poolNames()
	all := make([]chan disks.Pool, len(names))
	for i, name := range names {
		all[i] = make(chan disks.Pool, 1)
		go func() { all[i] <- d.cfg.Pools[name].Pool(ctx) }()
	}
	out := disks.Pools{Pools: make([]disks.Pool, len(names))}
	deadline, cancel := context.WithTimeout(context.Background(), poolStatusTimeout)
	defer cancel()
	for i, name := range names {
		select {
		case out.Pools[i] = <-all[i]:
		case <-deadline.Done():
			select {
			case out.Pools[i] = <-all[i]: // this pool responded while another pool used up the timeout
			default:
				out.Pools[i] = disks.Pool{Name: name, Message: fmt.Sprintf("pool %s: the disk has not responded for %v", name, poolStatusTimeout)}
			}
		}
	}
	return out
}

// Volumes lists the volumes of all healthy pools, sorted by handle. Callers must not conclude that an unlisted volume
// was deleted.
func (d *Driver) Volumes() (out disks.Volumes) {
	for _, pool := range d.poolNames() {
		all, err := d.cfg.Pools[pool].Volumes()
		if err != nil {
			continue // the pool's status reports the error
		}
		for _, v := range all {
			if v.Name == disks.ProbeVolume {
				continue
			}
			out.Volumes = append(out.Volumes, disks.VolumeInfo{
				Handle: disks.Handle(pool, v.Name), Size: v.Size, FSType: v.FSType, Created: v.Created, Owner: v.Owner,
				Blank: v.Blank, Restoring: v.Restoring,
			})
		}
	}
	slices.SortFunc(out.Volumes, func(a, b disks.VolumeInfo) int { return strings.Compare(a.Handle, b.Handle) })
	return out
}

// Handler serves the API under disks.Path, which package disks documents. The enclosing server is responsible for
// authorization.
func (d *Driver) Handler() http.Handler {
	m := http.NewServeMux()
	m.HandleFunc("GET "+disks.Path+"pools", func(w http.ResponseWriter, r *http.Request) {
		b, err := json.Marshal(d.Pools(r.Context()))
		writeResponse(w, b, err)
	})
	m.HandleFunc("GET "+disks.Path+"volumes", func(w http.ResponseWriter, _ *http.Request) {
		b, err := json.Marshal(d.Volumes())
		writeResponse(w, b, err)
	})
	m.HandleFunc("GET "+disks.Path+"trash", d.serveTrashContents)
	m.HandleFunc("POST "+disks.Path+"trash/{action}", d.serveTrashAction)
	methods := d.jsonMethods()
	m.HandleFunc("POST "+disks.Path+"{method}", func(w http.ResponseWriter, r *http.Request) {
		call, ok := methods[r.PathValue("method")]
		if !ok {
			writeResponse(w, nil, disks.Errorf(disks.Unimplemented, "unknown method %s: use one of %s", r.URL.Path, strings.Join(disks.Methods, ", ")))
			return
		}
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequestBytes))
		if err != nil {
			writeResponse(w, nil, disks.Errorf(disks.InvalidArgument, "read the request: %w", err))
			return
		}
		b, err := call(r.Context(), body)
		writeResponse(w, b, err)
	})
	return m
}

var httpStatusByCode = map[disks.Code]int{
	disks.InvalidArgument: http.StatusBadRequest, disks.OutOfRange: http.StatusBadRequest, disks.NotFound: http.StatusNotFound,
	disks.AlreadyExists: http.StatusConflict, disks.Aborted: http.StatusConflict, disks.FailedPrecondition: http.StatusConflict,
	disks.ResourceExhausted: http.StatusInsufficientStorage, disks.Unimplemented: http.StatusNotImplemented, disks.Unavailable: http.StatusServiceUnavailable,
	disks.Internal: http.StatusInternalServerError,
}

func writeResponse(w http.ResponseWriter, body []byte, err error) {
	code := http.StatusOK
	if err != nil {
		var e *disks.Error
		out := disks.Error{Code: disks.Internal, Message: err.Error()}
		if errors.As(err, &e) {
			out.Code = e.Code
		}
		code = httpStatusByCode[out.Code]
		body, _ = json.Marshal(out) // encoding two strings cannot fail
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(body) // the client may have disconnected
}
