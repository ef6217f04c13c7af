package kubelog

import (
	"log/slog"
	"strings"

	"github.com/go-logr/logr"
)

// unstructuredWriter returns the function that receives the output of calls such as klog.Errorf and klog.Fatalf. Without
// it, klog passes a fatal message on as information, which is hidden, and the process exits without an explanation.
func unstructuredWriter(filtered logr.Logger, unfiltered *slog.Logger) func([]byte) {
	return func(line []byte) {
		// The header starts with the first letter of the severity, and ends with "file:line] ".
		header, message, _ := strings.Cut(strings.TrimSuffix(string(line), "\n"), "] ")
		switch {
		case strings.HasPrefix(header, "F"):
			location := header[strings.LastIndex(header, " ")+1:]
			unfiltered.Error("exiting after a fatal error in a Kubernetes library", "error", message, "location", location)
		case strings.HasPrefix(header, "E"):
			filtered.Error(nil, message)
		default: // As with any logr logger, klog's warnings count as information.
			filtered.Info(message)
		}
	}
}
