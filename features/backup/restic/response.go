package restic

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"
)

// observedResponse records the status, the length and the error text of a response that it passes on.
type observedResponse struct {
	http.ResponseWriter
	copyTo    io.Writer // may be nil
	status    int
	written   int64
	errorText []byte
}

func (r *observedResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func (r *observedResponse) WriteHeader(status int) {
	r.status = status
	r.ResponseWriter.WriteHeader(status)
}

func (r *observedResponse) Write(p []byte) (int, error) {
	r.written += int64(len(p))
	if r.status >= http.StatusBadRequest {
		r.errorText = append(r.errorText, p[:min(len(p), maxErrorBytes-len(r.errorText))]...)
	} else if r.copyTo != nil {
		_, _ = r.copyTo.Write(p)
	}
	return r.ResponseWriter.Write(p)
}

func (r *observedResponse) isTruncated() bool {
	length, err := strconv.ParseInt(r.Header().Get("Content-Length"), 10, 64)
	return err == nil && r.written < length
}

// bufferedResponse keeps a response in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *bufferedResponse) Header() http.Header { return r.header }

func (r *bufferedResponse) WriteHeader(status int) { r.status = status }

// request calls a repository's handler without restic. The status is 0 if there was no complete response.
func request(ctx context.Context, handler http.Handler, method, path string) (status int, body []byte) {
	return requestWithBody(ctx, handler, method, path, nil)
}

func requestWithBody(ctx context.Context, handler http.Handler, method, path string, content []byte) (status int, body []byte) {
	r, err := http.NewRequestWithContext(ctx, method, path, bytes.NewReader(content))
	if err != nil {
		return 0, nil
	}
	r.Header.Set("Accept", "application/vnd.x.restic.rest.v2")
	defer func() {
		if reason := recover(); reason != nil && reason != http.ErrAbortHandler {
			panic(reason)
		}
	}()
	response := &bufferedResponse{header: http.Header{}, status: http.StatusOK}
	handler.ServeHTTP(response, r)
	return response.status, response.Bytes()
}
