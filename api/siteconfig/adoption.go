package siteconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Offer is what a peer runs with while the store has no Record: in a new cluster, and after an upgrade from a release in
// which each peer read only its own file.
type Offer struct {
	Format   int      `json:"format"`
	Name     string   `json:"name"`
	Settings Settings `json:"settings,omitempty"`
	Baseline Baseline `json:"baseline"`
}

// Adopt creates the Record from the offers of all peers, by ID. A peer that omits a key agrees with the others.
func Adopt(offers map[string]Offer) Record {
	r := Record{Format: Format}
	for id, offer := range offers {
		r.SetPeer(id, PeerRecord{Name: offer.Name, Baseline: offer.Baseline, Undecided: offer.Settings})
	}
	r.Decide()
	for id, offer := range offers {
		p := r.Peers[id]
		p.Gained = map[string]string{}
		for key, setting := range r.Settings.without(slices.Collect(maps.Keys(offer.Settings))...) {
			p.Gained[key] = digest(setting)
		}
		r.SetPeer(id, p)
	}
	return r
}

// Decide gives the site each undecided value on which the peers no longer differ.
func (r *Record) Decide() {
	differing := differingKeys(r.undecided())
	agreed := Settings{}
	for id, p := range r.Peers {
		own := p.Undecided.without(differing...)
		maps.Copy(agreed, own)
		p.Undecided = p.Undecided.without(slices.Collect(maps.Keys(own))...)
		r.SetPeer(id, p)
	}
	r.Settings = r.Settings.With(agreed)
}

func (r Record) undecided() map[string]Settings {
	byName := map[string]Settings{}
	for _, p := range r.Peers {
		if len(p.Undecided) > 0 {
			byName[p.Name] = p.Undecided
		}
	}
	return byName
}

// Disagreements returns the keys that have no value for the whole site.
func (r Record) Disagreements() []Disagreement { return Disagreements(r.undecided()) }

// dependentKeys are valid only together, so the site adopts all of a group or none.
var dependentKeys = [][]string{destinationKeys, {"controllerQPS", "controllerBurst"}}

func differingKeys(byPeer map[string]Settings) (differing []string) {
	all, destinations := Settings{}, []string{}
	for _, settings := range byPeer {
		destinations = append(destinations, settings.destinations()...)
		for key, setting := range settings {
			if other, isSet := all[key]; isSet && !other.Equal(setting) {
				differing = append(differing, key)
			}
			all[key] = setting
		}
	}
	if len(sortedSet(destinations)) > 1 {
		differing = append(differing, destinations...)
	}
	for _, group := range dependentKeys {
		if slices.ContainsFunc(group, func(key string) bool { return slices.Contains(differing, key) }) {
			differing = append(differing, group...)
		}
	}
	return sortedSet(differing)
}

// Disagreements compares the lines in the peers' files, which are indexed by peer name.
func Disagreements(byPeer map[string]Settings) (all []Disagreement) {
	for _, key := range differingKeys(byPeer) {
		d, distinct := Disagreement{Key: key, Values: map[string]string{}}, map[string]bool{}
		isDestination := slices.Contains(destinationKeys, key)
		for name, settings := range byPeer {
			// A peer with another kind of destination contradicts this key without writing it.
			if _, isSet := settings[key]; isSet || isDestination && len(settings.destinations()) > 0 {
				d.Values[name], distinct[digest(settings.Get(key))] = settings.Get(key).String(), true
			}
		}
		if len(distinct) > 1 {
			all = append(all, d)
		}
	}
	return all
}

// String names the key and each peer's value.
func (d Disagreement) String() string {
	var values []string
	for _, name := range slices.Sorted(maps.Keys(d.Values)) {
		values = append(values, fmt.Sprintf("%s on %s", d.Values[name], name))
	}
	return d.Key + " is " + strings.Join(values, ", and ")
}
