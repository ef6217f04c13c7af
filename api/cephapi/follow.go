package cephapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ErrInterrupted means that the progress of a change has ended without a result.
var ErrInterrupted = errors.New("the command was interrupted, but the change may continue")

// Change sends a request, and prints its progress until it has finished. It reports whether there was a warning.
func Change[Request any](ctx context.Context, admin hostapi.Target, route hostapi.Route[Request, hostapi.Raw], request Request, out io.Writer) (warned bool, _ error) {
	response, err := hostapi.Open(ctx, admin, route, request)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	for steps := json.NewDecoder(response.Body); ; {
		var step Progress
		switch err := steps.Decode(&step); {
		case err != nil:
			return warned, fmt.Errorf("%w: %w: run the command again to complete it", ErrInterrupted, err)
		case step.Error != "":
			return warned, &FailedError{Message: step.Error}
		case step.Done:
			return warned, nil
		}
		warned = warned || strings.HasPrefix(step.Message, WarningPrefix)
		fmt.Fprintln(out, step.Message)
	}
}

// FailedError is the result of a change that has begun and then failed.
type FailedError struct{ Message string }

func (e *FailedError) Error() string { return e.Message }
