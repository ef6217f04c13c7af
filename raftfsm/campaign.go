package raftfsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/singleflight"
)

const (
	// maxElectionTime is how long the library lets a candidate wait for votes. The campaigner starts the next election
	// earlier, unless the voters are still writing to slow disks.
	maxElectionTime = time.Minute
	// diskCallsPerVote counts the term, the vote, the watermark, and a periodic write of the watermark before that.
	diskCallsPerVote = 4
)

// campaigner starts elections while this peer has no leader. The only way to make hashicorp/raft campaign before its own
// timeout skips the pre-vote, so the campaigner holds the pre-vote itself, with the library's messages. A peer that cannot
// win therefore never raises its term.
//
// The failure detector's goroutine owns the fields next and elections.
type campaigner struct {
	env     *nodeEnv
	raft    *raftServer
	peers   *peerNetwork
	storage *raftStorage

	requests  singleflight.Group
	results   chan preVoteResult
	lastRival atomic.Pointer[time.Time] // when another peer last asked for a pre-vote that it is likely to get

	lastVote    atomic.Pointer[castVote]
	decidedTerm atomic.Uint64 // the last term that had a leader

	next      time.Time // of the next pre-vote
	elections int       // started since there was last a leader
}

// castVote is a vote of this peer, and the time by which a voter with an equally fast disk has stored its own.
type castVote struct {
	term      uint64
	othersDue time.Time
}

// onVote is called when this peer's vote is on disk.
func (c *campaigner) onVote(term uint64) {
	c.lastVote.Store(&castVote{term, time.Now().Add(min(diskCallsPerVote*c.storage.disk.report().Wait, maxElectionTime))})
}

// awaitsResult reports whether the election in which this peer has voted needs more time. The peer neither starts nor
// supports another one meanwhile. With slow disks, each election would otherwise be cancelled by the next.
func (c *campaigner) awaitsResult() bool {
	vote := c.lastVote.Load()
	return vote != nil && vote.term > c.decidedTerm.Load() && time.Now().Before(vote.othersDue)
}

// preVoteResult is a pre-vote that a quorum has granted, unless newerTerm is set.
type preVoteResult struct {
	term      uint64 // this peer's term at the start
	newerTerm uint64 // the term of a voter that is ahead
}

// schedule sets the next pre-vote to a random time between least and most from now.
func (c *campaigner) schedule(least, most time.Duration) {
	c.next = time.Now().Add(least + rand.N(most-least+1))
}

// onLeaderFailure gives the other followers a moment to detect the failure too.
func (c *campaigner) onLeaderFailure() {
	c.schedule(c.env.cfg.HeartbeatTimeout/16, c.env.cfg.HeartbeatTimeout/4)
}

// onTermOrLeaderChange gives a running election time to finish. That time grows with each election that this peer has
// failed to win, so that slow voters eventually answer in time.
func (c *campaigner) onTermOrLeaderChange(hasLeader bool) {
	if hasLeader {
		c.elections = 0
	}
	wait := min(c.env.cfg.ElectionTimeout*time.Duration(max(c.elections, 1)), c.env.cfg.libraryTimeout())
	c.schedule(wait, 2*wait)
}

// onPreVoteRequest is called before Raft answers the pre-vote of another peer. It returns false to refuse the pre-vote.
func (c *campaigner) onPreVoteRequest(request *raft.RequestPreVoteRequest) bool {
	if c.awaitsResult() {
		return false
	}
	if leader, _ := c.raft.LeaderWithID(); leader == "" && request.LastLogIndex >= c.raft.LastIndex() {
		c.lastRival.Store(new(time.Now()))
	}
	return true
}

// yieldsToRival postpones the campaign if another peer is about to start an election. Two candidates would split the vote.
func (c *campaigner) yieldsToRival() bool {
	period := c.env.cfg.ElectionTimeout / 4
	last := c.lastRival.Load()
	if last == nil || time.Since(*last) >= period {
		return false
	}
	left := period - time.Since(*last)
	c.schedule(left, left+period)
	return true
}

// eligible reports whether this peer is a voter that is still in the given term without a leader.
func (c *campaigner) eligible(term uint64) bool {
	self, member := c.raft.server(c.env.id)
	leader, _ := c.raft.LeaderWithID()
	return member && self.Suffrage == raft.Voter && leader == "" && c.raft.CurrentTerm() == term &&
		!c.storage.disk.stalled.Load() && !c.awaitsResult()
}

// startIfDue starts a pre-vote if it is time for one, and returns the time until the next.
func (c *campaigner) startIfDue(term uint64) time.Duration {
	if time.Until(c.next) <= 0 && !c.yieldsToRival() {
		c.schedule(c.env.cfg.ElectionTimeout/2, c.env.cfg.ElectionTimeout)
		if c.eligible(term) {
			c.env.wg.Go(func() { c.runPreVote(term) })
		}
	}
	return time.Until(c.next)
}

// runPreVote holds a pre-vote and passes its result to the failure detector's goroutine.
func (c *campaigner) runPreVote(term uint64) {
	result, ok := c.preVote(term)
	if !ok {
		return
	}
	// A slow voter answers the running election and this pre-vote together. That election must get the chance to succeed.
	if c.raft.State() == raft.Candidate {
		select {
		case <-time.After(c.env.cfg.ElectionTimeout / 4):
		case <-c.env.stop:
		}
	}
	select {
	case c.results <- result:
	case <-c.env.stop:
	}
}

// preVote asks the voters whether they would elect this peer. It returns false if too few would.
func (c *campaigner) preVote(term uint64) (preVoteResult, bool) {
	lastTerm, lastIndex, err := c.storage.lastDurableEntry()
	if err != nil {
		c.env.log.Warn("cannot read the end of the raft log for an election; retrying", "error", err)
		return preVoteResult{}, false
	}
	request := raft.RequestPreVoteRequest{RPCHeader: c.raft.rpcHeader(), Term: term + 1, LastLogTerm: lastTerm, LastLogIndex: lastIndex}
	servers := c.raft.GetConfiguration().Configuration().Servers
	answers := make(chan raft.RequestPreVoteResponse, len(servers))
	voters := 1
	for _, s := range servers {
		if s.Suffrage == raft.Voter && string(s.ID) != c.env.id.String() {
			voters++
			c.env.wg.Go(func() { answers <- c.requestPreVote(s, request) })
		}
	}
	granted := 1
	for answered := 1; answered < voters && granted <= voters/2; answered++ {
		if answer := <-answers; answer.Term > request.Term {
			return preVoteResult{term: term, newerTerm: answer.Term}, true
		} else if answer.Granted {
			granted++
		}
	}
	return preVoteResult{term: term}, granted > voters/2
}

// requestPreVote shares a request that an earlier pre-vote still waits for. Each further request would open another
// connection to a voter that is already slow.
func (c *campaigner) requestPreVote(voter raft.Server, request raft.RequestPreVoteRequest) raft.RequestPreVoteResponse {
	response, _, _ := c.requests.Do(fmt.Sprint(voter, request.Term), func() (any, error) { return c.sendPreVote(voter, request), nil })
	return response.(raft.RequestPreVoteResponse)
}

// sendPreVote returns a refusal if the voter cannot be reached. It retries on a broken connection, because the pool
// may still hold connections to an earlier process of the voter.
func (c *campaigner) sendPreVote(voter raft.Server, request raft.RequestPreVoteRequest) raft.RequestPreVoteResponse {
	for range maxPooledConnections + 1 {
		var response raft.RequestPreVoteResponse
		err := c.peers.trans.RequestPreVote(voter.ID, voter.Address, &request, &response)
		if err == nil {
			return response
		}
		if errors.Is(err, errNotSent) {
			break
		}
	}
	return raft.RequestPreVoteResponse{}
}

func (c *campaigner) finishPreVote(result preVoteResult) {
	if result.newerTerm != 0 {
		c.peers.trans.forgetLeader(result.newerTerm, func() bool { return c.eligible(result.term) })
	} else if c.peers.trans.startElection(func() bool { return c.eligible(result.term) && !c.yieldsToRival() }) {
		c.elections++
		c.onTermOrLeaderChange(false)
	}
}
