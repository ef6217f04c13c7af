package runtime

import (
	"fmt"
	"sync"
)

// maxSilentRetries is how many consecutive Silent errors are treated as a transient race.
const maxSilentRetries = 5

// reconcileFailures remembers the error of each key whose latest reconcile failed. The zero value is ready for use.
type reconcileFailures struct {
	mu          sync.Mutex
	errorsByKey map[string]error
}

// record notes the result of a reconcile that had failed retries times before.
func (f *reconcileFailures) record(key string, err error, retries int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || isSilent(err) && retries < maxSilentRetries {
		delete(f.errorsByKey, key)
		return
	}
	if f.errorsByKey == nil {
		f.errorsByKey = map[string]error{}
	}
	f.errorsByKey[key] = err
}

// explainFailure reports the object's failing reconcile, if there is one.
func (f *reconcileFailures) explainFailure(controller, namespace, name string) []Wait {
	key := name
	if namespace != "" {
		key = namespace + "/" + name
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.errorsByKey[key]; err != nil {
		return []Wait{{For: fmt.Sprintf("a step that failed and is being retried: %v", err), By: "controller " + controller}}
	}
	return nil
}
