// Package bmcsim simulates BMCs for tests: a stateful Redfish service with the quirks of real ones, and OpenIPMI's
// ipmi_sim. Both switch a Host, which can be a flag or a host of the test fleet.
package bmcsim

import (
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/machine"
)

// The account of every simulator.
const (
	Username    = "tripod"
	Password    = "simulated"
	passwordKey = "simulator"
)

// Secret returns the Secret that the simulators' specs refer to. The password ends in a newline, as one from a file does.
func Secret() *corev1.Secret {
	return &corev1.Secret{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: machine.PasswordSecret},
		Data:       map[string][]byte{passwordKey: []byte(Password + "\n")},
	}
}

func login(address string) machine.Login {
	return machine.Login{Address: address, Username: Username, PasswordKey: passwordKey}
}

// TB is the part of testing.TB that the Redfish simulator needs, so that a program can run it too.
type TB interface {
	Helper()
	Cleanup(func())
	Fatal(...any)
}

// Host is the machine behind a BMC. All fields are required.
type Host struct {
	// UUID has 32 hexadecimal digits, with or without hyphens.
	UUID string
	// IsOn must return quickly.
	IsOn func() bool
	// The actions run in the background, one at a time. The end of the test waits for them.
	PowerOn, PowerOff, Shutdown func()
}

// chassis runs the actions of a Host in the order of their arrival.
type chassis struct {
	Host

	mu       sync.Mutex
	pending  []bool        // for each unfinished action, whether it switches the host on
	lastDone chan struct{} // closed when the latest action has finished
}

func newChassis(t TB, host Host) *chassis {
	c := &chassis{Host: host, lastDone: make(chan struct{})}
	close(c.lastDone)
	t.Cleanup(func() {
		c.mu.Lock()
		done := c.lastDone
		c.mu.Unlock()
		<-done
	})
	return c
}

// start queues an action, which is skipped if the host already has the target state.
func (c *chassis) start(on bool, action func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous, done := c.lastDone, make(chan struct{})
	c.lastDone, c.pending = done, append(c.pending, on)
	go func() {
		defer func() { // The action may call t.Fatal.
			c.mu.Lock()
			defer c.mu.Unlock()
			c.pending = c.pending[1:]
			close(done)
		}()
		<-previous
		if c.IsOn() != on {
			action()
		}
	}()
}

// state returns a Redfish power state.
func (c *chassis) state() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch busy := len(c.pending) > 0; {
	case busy && c.pending[0]:
		return "PoweringOn"
	case busy:
		return "PoweringOff"
	case c.IsOn():
		return "On"
	}
	return "Off"
}
