package siteconfig

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Format is the version of Record, Offer, Report and State.
const Format = 1

// The keys in the store. The values below Prefix are encrypted.
const (
	Prefix    = "/tripod/site/"
	RecordKey = Prefix + "config"
	// OffersPrefix, followed by a peer's ID, is the key of its Offer.
	OffersPrefix = Prefix + "offers/"
)

// Record is the site's configuration. Its methods replace its maps instead of changing them, so it can be copied.
type Record struct {
	Format int `json:"format"`
	// Generation grows with each write.
	Generation int64    `json:"generation"`
	Settings   Settings `json:"settings,omitempty"`
	// Previous has the old values of the keys that are on trial, until every reachable peer serves with the new ones.
	Previous Settings `json:"previous,omitempty"`
	// RestartedByHand is set if the trial began with the restart of a peer. Its operator may be about to restart the others.
	RestartedByHand bool     `json:"restartedByHand,omitempty"`
	Failure         *Failure `json:"failure,omitempty"`
	// Peers is indexed by ID.
	Peers map[string]PeerRecord `json:"peers,omitempty"`
}

// PeerRecord is what the site knows about one peer's controld.yaml.
type PeerRecord struct {
	Name     string   `json:"name"`
	Baseline Baseline `json:"baseline"`
	// Undecided has the peer's own values of the keys on which the peers differed at the adoption.
	Undecided Settings `json:"undecided,omitempty"`
	// Gained has the digests of the values that the adoption gave the peer, whose file omitted them.
	Gained map[string]string `json:"gained,omitempty"`
}

// CheckFormat returns an error for what a later release has written.
func CheckFormat(format int) error {
	if format > Format {
		return fmt.Errorf("the site's settings have format %d, but this version reads only format %d: upgrade controld", format, Format)
	}
	return nil
}

// SettingsOf returns the settings that a peer runs with.
func (r Record) SettingsOf(id string) Settings { return r.Settings.With(r.Peers[id].Undecided) }

// SetPeer replaces what the site knows about a peer.
func (r *Record) SetPeer(id string, p PeerRecord) {
	peers := map[string]PeerRecord{}
	maps.Copy(peers, r.Peers)
	peers[id] = p
	r.Peers = peers
}

// Set changes keys, and puts those that need a restart on trial. A key on which the peers differ is thereby decided.
func (r *Record) Set(changes Settings) Change {
	before, after := r.Settings, r.Settings.With(changes)
	change := Change{Keys: before.Changed(after), RestartKeys: before.NeedRestart(after)}
	previous := before.Only(change.RestartKeys...)
	maps.Copy(previous, r.Previous) // The values with which the peers last served stay the ones to return to.
	decided := slices.Collect(maps.Keys(changes))
	if len(changes.destinations()) > 0 {
		decided = append(decided, destinationKeys...)
	}
	proven := Settings{} // The site had no value for an undecided key, so a trial returns to one with which a peer has served.
	for _, id := range slices.Sorted(maps.Keys(r.Peers)) {
		p, own := r.Peers[id], r.SettingsOf(id)
		for key := range p.Undecided {
			if slices.Contains(decided, key) {
				change.Keys = append(change.Keys, key)
				change.RestartKeys = append(change.RestartKeys, own.Only(key).NeedRestart(after.Only(key))...)
				if _, isProven := proven[key]; !isProven || own.Get(key).Equal(after.Get(key)) {
					proven[key] = own.Get(key)
				}
			}
		}
		p.Undecided = p.Undecided.without(decided...)
		r.SetPeer(id, p)
	}
	maps.Copy(previous, proven)
	r.Settings, r.Previous = after, previous.Only(after.NeedRestart(after.With(previous))...)
	change.Keys, change.RestartKeys = sortedSet(change.Keys), sortedSet(change.RestartKeys)
	if len(change.RestartKeys) > 0 {
		r.RestartedByHand = false
	}
	return change
}

func sortedSet(keys []string) []string { return slices.Compact(slices.Sorted(slices.Values(keys))) }

func (s Settings) without(keys ...string) Settings {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(key string, _ Setting) bool { return slices.Contains(keys, key) })
	return rest
}

// TakeBack records that a peer did not serve with new values. Unless these were edits in its own file, which the site
// does not have yet, the keys on trial return to their previous values.
func (r *Record) TakeBack(peerName string, failed Trial, now time.Time) {
	if !failed.OwnEdits {
		r.Settings, r.Previous, r.RestartedByHand = r.Settings.With(r.Previous), nil, false
	}
	r.Failure = &Failure{Generation: r.Generation + 1, Keys: failed.Keys, Peer: peerName, Reason: failed.Failure, Time: now.UTC()}
}

// NotInFile returns the keys for which a peer would lose a change if it read only its own file.
func (r Record) NotInFile(id string, lines Lines) []string {
	site := r.SettingsOf(id).without(NodesKey)
	return slices.DeleteFunc(site.Changed(lines.Settings()), func(key string) bool {
		_, isWritten := lines[key]
		return !isWritten && r.Peers[id].Gained[key] == digest(site.Get(key))
	})
}
