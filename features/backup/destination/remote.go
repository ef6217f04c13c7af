package destination

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// remoteBackend is the client of Routes.
type remoteBackend struct {
	routes routeSet
	dir    string
	peer   func() (hostapi.Target, error)
}

// Send implements hostapi.Target.
func (b remoteBackend) Send(route hostapi.Spec, r *http.Request) (response *http.Response, err error) {
	target, err := b.peer()
	if err == nil {
		response, err = target.Send(route, r)
	}
	if err != nil {
		return nil, connectError(err)
	}
	return response, nil
}

// describedError is an error of the other peer's store, which has named the call already.
type describedError struct{ *hostapi.StatusError }

func (e describedError) Unwrap() error { return e.StatusError }

func remoteError(err error) error {
	status, ok := errors.AsType[*hostapi.StatusError](err)
	switch {
	case !ok:
		return err
	case errorsByStatus[status.Code] != nil:
		return errorsByStatus[status.Code]
	case status.Code == http.StatusServiceUnavailable:
		return describedError{status}
	}
	return err
}

func (b remoteBackend) put(ctx context.Context, name string, r *upload, size int64) error {
	response, err := hostapi.Open(ctx, b, b.routes.put, objectRequest{Directory: b.dir, Name: name, Length: size}, func(request *http.Request) {
		request.Body, request.ContentLength = io.NopCloser(r), size
	})
	if err != nil {
		return remoteError(err)
	}
	return response.Body.Close()
}

func (b remoteBackend) get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	response, err := hostapi.Open(ctx, b, b.routes.get, objectRequest{Directory: b.dir, Name: name, Offset: offset, Length: length})
	if err != nil {
		return nil, remoteError(err)
	}
	return response.Body, nil
}

func (b remoteBackend) stat(ctx context.Context, name string) (int64, error) {
	object, err := hostapi.Call(ctx, b, b.routes.stat, objectRequest{Directory: b.dir, Name: name})
	return object.Bytes, remoteError(err)
}

func (b remoteBackend) list(ctx context.Context, dir string, visit func(sitebackup.Object) error) error {
	response, err := hostapi.Open(ctx, b, b.routes.list, objectRequest{Directory: b.dir, Name: dir})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for lines := json.NewDecoder(response.Body); ; {
		var entry listEntry
		switch err := lines.Decode(&entry); {
		case err != nil:
			return fmt.Errorf("the listing is incomplete: %w", err)
		case entry.Error != "":
			return remoteError(&hostapi.StatusError{Code: entry.Status, Message: entry.Error})
		case entry.Object == nil:
			return nil
		}
		if err := visit(*entry.Object); err != nil {
			return err
		}
	}
}

func (b remoteBackend) delete(ctx context.Context, name string) error {
	return remoteError(hostapi.Do(ctx, b, b.routes.delete, objectRequest{Directory: b.dir, Name: name}))
}

func (b remoteBackend) removePartial(ctx context.Context) error {
	return remoteError(hostapi.Do(ctx, b, b.routes.removePartial, objectRequest{Directory: b.dir}))
}

func (remoteBackend) Close() error { return nil }
