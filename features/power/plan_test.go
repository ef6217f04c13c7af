package power

import (
	"errors"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power/bmc"
)

func TestNextStep_InvariantsInEveryState(t *testing.T) {
	for _, action := range []machine.Action{machine.ActionOn, machine.ActionOff, machine.ActionCycle} {
		for _, phase := range []machine.Phase{machine.Pending, machine.PoweringOff, machine.PoweringOn} {
			for _, state := range []machine.PowerState{machine.PowerOn, machine.PowerOff, machine.PowerChanging, machine.PowerUnknown} {
				for flags := range 1 << 7 {
					o := observation{power: state, foreign: flags&1 != 0, rebooted: flags&2 != 0, hasBMC: flags&4 != 0}
					if flags&8 != 0 {
						o.identityErr = errors.New("another host")
					}
					if state == machine.PowerUnknown && o.hasBMC {
						o.readErr = errors.New("no answer")
					}
					o.inPhase = []time.Duration{0, time.Minute, 5 * time.Minute, time.Hour}[flags>>5]
					checkStep(t, machine.Request{Action: action, Phase: phase, Hard: flags&16 != 0}, o)
				}
			}
		}
	}
}

func checkStep(t *testing.T, r machine.Request, o observation) {
	got := nextStep(&r, o)
	powersOff := got.command == bmc.ForceOff || got.command == bmc.Shutdown
	for want, violated := range map[string]bool{
		"no command without a session or for a restored request": got.command != "" && (o.readErr != nil || o.foreign),
		"a power-off only as the first step":                     powersOff && (r.Phase != machine.Pending || got.phase != machine.PoweringOff),
		"a power-off only for the requested host and boot":       powersOff && (o.rebooted || o.identityErr != nil || r.Action == machine.ActionOn),
		"a power cut only on request":                            got.command == bmc.ForceOff && !r.Hard,
		"no command at the start of a transition":                got.command != "" && o.power == machine.PowerChanging && o.inPhase == 0,
		"a cycle to see Off before it powers on":                 r.Action == machine.ActionCycle && r.Phase != machine.PoweringOn && got.command == bmc.On && o.power != machine.PowerOff,
		"every phase to end":                                     o.inPhase == time.Hour && got.phase == r.Phase,
	} {
		if violated {
			t.Fatalf("%s in phase %s with %+v: got %+v, want %s", r.Action, r.Phase, o, got, want)
		}
	}
}
