package millrace

import "sync"

// openVerdicts has the messages of a client's running handlers that have no verdict yet. Whoever
// takes one out settles it: either the application or the worker.
type openVerdicts struct {
	mu   sync.Mutex
	jobs map[leaseID]openVerdict
}

type leaseID struct{ path, receipt string }

type openVerdict struct {
	job    *job
	worker *Worker
}

func (o *openVerdicts) add(worker *Worker, jobs []*job) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.jobs == nil {
		o.jobs = map[leaseID]openVerdict{}
	}

	for _, j := range jobs {
		o.jobs[leaseID{worker.queue.path, j.receipt}] = openVerdict{j, worker}
	}
}

// handlersOf returns the calls of the handlers that have these messages.
func (o *openVerdicts) handlersOf(path string, receipts []string) map[*ownCalls]bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	handlers := map[*ownCalls]bool{}
	for _, receipt := range receipts {
		if open, isOpen := o.jobs[leaseID{path, receipt}]; isOpen {
			if calls := open.job.calls.Load(); calls != nil {
				handlers[calls] = true
			}
		}
	}
	return handlers
}

// claim records the application's verdict for those of the receipts that are open.
func (o *openVerdicts) claim(path, verb string, receipts []string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, receipt := range receipts {
		id := leaseID{path, receipt}
		if open, isOpen := o.jobs[id]; isOpen {
			delete(o.jobs, id)
			open.job.ownVerb.Store(&verb)
			open.worker.count(verb)
		}
	}
}

// withdraw ends the claims for these jobs, so that their ownVerb is final.
func (o *openVerdicts) withdraw(path string, jobs []*job) {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, j := range jobs {
		delete(o.jobs, leaseID{path, j.receipt})
	}
}
