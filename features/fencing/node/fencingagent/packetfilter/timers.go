package packetfilter

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// A timer occupies a slot, and consists of two elements of timerSet: (slot, running) and (slot, confirmed). Each expires
// fencing.Duration after it was added. The rules refuse to start a timer in a slot that is still confirmed, so a
// confirmation can never apply to a later timer, not even after a restart of the process.
const (
	timerSet  = "timers"
	running   = 0
	confirmed = 1

	// shareFor is how long further requests use a timer that has just started. It bounds the number of slots in use.
	shareFor = 500 * time.Millisecond
	slots    = 32

	// A command is a UDP packet to the discard port on the loopback interface, with the element as its two bytes of
	// data. Setting the mark needs a capability with which a process could bypass the filter anyway.
	commandMark   = 0x46
	commandPort   = 9
	commandOffset = 20 + 8 // the IPv4 and UDP headers
)

var errRefused = errors.New("the nftables table inet " + Table + " is missing or was changed")

func timerKey(slot, kind byte) netrules.Key {
	return netrules.Key{netrules.RandomField(uint32(slot), 1), netrules.RandomField(uint32(kind), 1)}
}

func timerSetType() netrules.SetType {
	// Expired elements count towards the capacity until the kernel collects them, which it postpones on a busy host.
	return netrules.SetType{Name: timerSet, Key: timerKey(0, 0), Timed: 65535}
}

func commandDispatchRule() netrules.TableRule {
	return rule(netrules.MarkIs(commandMark), netrules.ToInterface("lo"), netrules.FamilyIs(netrules.IPv4),
		netrules.ProtocolField().Is(unix.IPPROTO_UDP), toPort(commandPort), jump(commandChain))
}

// commandRules drop each command that they execute, which the sender sees as EPERM.
func commandRules() []netrules.TableRule {
	rules := []netrules.TableRule{rule(jump(extensionChain))}
	for slot := range byte(slots) {
		run, confirm := timerKey(slot, running), timerKey(slot, confirmed)
		rules = append(rules,
			rule(netrules.NetworkBytes(commandOffset, slot, running), confirm.NotIn(timerSet), run.Remember(timerSet, fencing.Duration), drop),
			rule(netrules.NetworkBytes(commandOffset, slot, confirmed), run.In(timerSet), confirm.Remember(timerSet, fencing.Duration), drop))
	}
	return append(rules, rule(accept))
}

// confirmedTimerRules usually end at the first or second rule, because Timers takes the lowest free slot.
func confirmedTimerRules() (rules []netrules.TableRule) {
	for slot := range byte(slots) {
		rules = append(rules, rule(timerKey(slot, running).In(timerSet), timerKey(slot, confirmed).In(timerSet), accept))
	}
	return rules
}

// Timer is a kernel timer that runs for fencing.Duration.
type Timer struct {
	// Start is the caller's time from just before the timer started.
	Start time.Duration
	slot  byte
}

// Timers starts and confirms timers in the table that a Filter has written. Its methods never block. The zero value is
// ready to use. It is not safe for concurrent use, and only one may be in use in a network namespace.
type Timers struct {
	bySlot [slots]*Timer
	latest *Timer
}

// Start returns a running timer, which has no effect until it is confirmed.
func (t *Timers) Start(now time.Duration) (*Timer, error) {
	if t.latest != nil && now-t.latest.Start < shareFor {
		return t.latest, nil
	}
	for slot := range byte(slots) {
		if previous := t.bySlot[slot]; previous != nil && now-previous.Start < fencing.Duration+shareFor {
			continue
		}
		switch err := sendCommand(slot, running); {
		case err == nil:
			t.latest = &Timer{Start: now, slot: slot}
			t.bySlot[slot] = t.latest
			return t.latest, nil
		case !errors.Is(err, errRefused):
			return nil, fmt.Errorf("start a lease timer: %w", err)
		}
	}
	return nil, fmt.Errorf("start a lease timer: %w", errRefused)
}

// Confirm lets traffic pass until the timer ends. It fails if the timer has already ended.
func (t *Timers) Confirm(timer *Timer) error {
	if t.bySlot[timer.slot] != timer {
		return errors.New("confirm a lease timer: the timer has ended")
	}
	if err := sendCommand(timer.slot, confirmed); err != nil {
		t.latest = nil
		return fmt.Errorf("confirm a lease timer: %w", err)
	}
	return nil
}

// StopSharing makes the next call of Start begin a new timer. Call it after a repair of the table.
func (t *Timers) StopSharing() { t.latest = nil }

func sendCommand(slot, kind byte) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open a socket: %w", err)
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, commandMark); err != nil {
		return fmt.Errorf("set the socket's mark: %w", err)
	}
	switch err := unix.Sendto(fd, []byte{slot, kind}, 0, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: commandPort}); {
	case errors.Is(err, unix.EPERM):
		return nil
	case err == nil:
		return errRefused
	default:
		return fmt.Errorf("send a packet to 127.0.0.1: %w", err)
	}
}
