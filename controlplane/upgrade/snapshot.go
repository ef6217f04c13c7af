package upgrade

import "context"

// awaitSnapshot calls save, but returns as soon as ctx ends. The snapshot of a large store cannot be interrupted, and takes
// longer than a leader's tasks may take to stop. It only writes a file, so it is left to finish.
func awaitSnapshot(ctx context.Context, save func() (string, error)) (string, error) {
	var path string
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		path, err = save()
	}()
	select {
	case <-done:
		return path, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
