package runtime

import (
	"fmt"
	"sync"
)

// silentRetries is how many consecutive Silent errors are treated as a transient race.
const silentRetries = 5

// keyFailures remembers the error of each key whose latest reconcile failed. The zero value is ready for use.
type keyFailures struct {
	mu     sync.Mutex
	errors map[string]error
}

// record notes the result of a reconcile that had failed retries times before.
func (f *keyFailures) record(key string, err error, retries int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || isSilent(err) && retries < silentRetries {
		delete(f.errors, key)
		return
	}
	if f.errors == nil {
		f.errors = map[string]error{}
	}
	f.errors[key] = err
}

// waits reports the object's failing reconcile, if there is one.
func (f *keyFailures) waits(controller, namespace, name string) []Wait {
	key := name
	if namespace != "" {
		key = namespace + "/" + name
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.errors[key]; err != nil {
		return []Wait{{For: fmt.Sprintf("a step that failed and is being retried: %v", err), By: "controller " + controller}}
	}
	return nil
}
