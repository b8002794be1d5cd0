package millrace

import (
	"regexp"
	"sync"
	"time"
)

const (
	destinationsMax = 1000
	lookupInterval  = 30 * time.Second
	// A hint may name a leader that is dead, or that this client cannot reach.
	avoidTime = 10 * time.Second
	// In place of a node's number. It matches no hint, and is not looked up again.
	balancer = "balancer"
)

var destinationOf = regexp.MustCompile(`^/v1/(topics|queues)/[^/?]+`).FindString

// nodes decides which URL gets a request: that of the destination's leader, or else the current
// one. It knows the URLs by their index.
type nodes struct {
	follows bool
	mu      sync.Mutex
	current int
	urls    []nodeURL
	leaders map[string]string
}

type nodeURL struct {
	number      string // Empty if it is unknown.
	lookupAfter time.Time
}

func newNodes(count int, followLeader bool) *nodes {
	return &nodes{
		follows: followLeader && count > 1,
		current: randomBelow(count), urls: make([]nodeURL, count),
	}
}

// choose also returns how many failures it takes to have tried every URL.
func (n *nodes) choose(path string) (index, tries int) {
	destination := destinationOf(path)
	n.mu.Lock()
	defer n.mu.Unlock()
	if index := n.find(n.leaders[destination]); index >= 0 && index != n.current {
		return index, len(n.urls) + 1
	}
	return n.current, len(n.urls)
}

func (n *nodes) find(number string) int {
	for index, url := range n.urls {
		if number != "" && url.number == number {
			return index
		}
	}
	return -1
}

// failed keeps the URL from being preferred until it has responded to a lookup.
func (n *nodes) failed(index int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	url := &n.urls[index]
	url.number = ""
	if until := time.Now().Add(avoidTime); until.After(url.lookupAfter) {
		url.lookupAfter = until
	}
	if n.current == index {
		n.current = (index + 1) % len(n.urls)
	}
}

// hinted takes the Millrace-Leader of a response, and returns the URLs to look up.
func (n *nodes) hinted(index int, path, leader string) (due []int) {
	if !n.follows || leader == "" || destinationOf(path) == "" {
		return nil
	}
	destination := destinationOf(path)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leaders == nil || len(n.leaders) >= destinationsMax && n.leaders[destination] == "" {
		n.leaders = map[string]string{}
	}
	n.leaders[destination] = leader
	// A node never hints at itself, so this URL is a load balancer.
	if n.urls[index].number == leader {
		n.urls[index].number = balancer
	}
	if n.find(leader) >= 0 {
		return nil
	}
	for index, url := range n.urls {
		if now := time.Now(); url.number == "" && now.After(url.lookupAfter) {
			n.urls[index].lookupAfter = now.Add(lookupInterval)
			due = append(due, index)
		}
	}
	return due
}

func (n *nodes) identified(index int, number string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.urls[index].number = number
}
