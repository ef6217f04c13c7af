package hostapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Target delivers requests to one listener of one host.
type Target interface {
	// Send adds the scheme and the host to the request's URL, sends it, and returns the response whatever its status.
	Send(Spec, *http.Request) (*http.Response, error)
}

// Call sends a request and decodes the response. An error response yields ErrUnsupported or wraps a *StatusError.
func Call[Request, Response any](ctx context.Context, target Target, route Route[Request, Response], request Request) (result Response, err error) {
	response, err := Open(ctx, target, route, request)
	if err != nil {
		return result, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, route.MaxResponseBytes+1))
	if err != nil {
		return result, fmt.Errorf("read response: %w", err)
	}
	if int64(len(body)) > route.MaxResponseBytes {
		return result, fmt.Errorf("read response: it is longer than the %g MiB limit", float64(route.MaxResponseBytes)/(1<<20))
	}
	if _, empty := any(result).(None); empty {
		return result, nil
	}
	if err := jsonLimits(route.MaxResponseBytes).DecodeJSON(body, &result); err != nil {
		return result, fmt.Errorf("decode response: %w", err)
	}
	return result, nil
}

// Do is Call for a route without a response.
func Do[Request any](ctx context.Context, target Target, route Route[Request, None], request Request) error {
	_, err := Call(ctx, target, route, request)
	return err
}

// Open is like Call, but returns the successful response unread. The caller must limit and close its body. The edits
// can add headers or a raw body to the request.
func Open[Request, Response any](ctx context.Context, target Target, route Route[Request, Response], request Request, edits ...func(*http.Request)) (*http.Response, error) {
	if ctx.Value(sendDryRunKey{}) != nil && route.Method != http.MethodGet {
		route.Path = dryRunPrefix + route.Path
	}
	r, err := route.encode(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	for _, edit := range edits {
		edit(r)
	}
	response, err := target.Send(route.Spec, r)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 != 2 {
		defer response.Body.Close()
		return nil, route.readError(response)
	}
	return response, nil
}

func (route Route[Request, Response]) encode(ctx context.Context, request Request) (*http.Request, error) {
	if hasJSONBody[Request]() {
		body, err := json.Marshal(request)
		if err != nil {
			return nil, err
		}
		// The server would close the connection while the client still writes, which hides its answer.
		if err := jsonLimits(route.MaxRequestBytes).CheckSize(int64(len(body))); err != nil && route.MaxRequestBytes > 0 {
			return nil, WithStatus(http.StatusBadRequest, err)
		}
		r, err := http.NewRequestWithContext(ctx, route.Method, route.Path, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		r.Header.Set("Content-Type", "application/json")
		return r, nil
	}
	path, query := encodeParameters(route.Path, request)
	if encoded := query.Encode(); encoded != "" {
		path += "?" + encoded
	}
	return http.NewRequestWithContext(ctx, route.Method, path, nil)
}

// Endpoint is the Target at a URL such as https://host:6443. If no response arrives, its error wraps ErrUnreachable.
type Endpoint struct {
	Client *http.Client
	URL    string
}

// Send implements Target.
func (e Endpoint) Send(_ Spec, r *http.Request) (response *http.Response, err error) {
	if r.URL, err = r.URL.Parse(e.URL + r.URL.RequestURI()); err != nil {
		return nil, err
	}
	if response, err = e.Client.Do(r); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	return response, nil
}
