package dns

import "sync/atomic"

// trackedNamespace is the state of a namespace with a tracked Service. The reconciler's mutex guards it.
type trackedNamespace struct {
	// services holds the Services that ask for slices or still have some.
	services   map[string]*trackedService
	sources    map[string]*source
	applicants applicants
}

// trackedService is the state of one Service between two reconciles. Others than its worker only mark it as outdated.
type trackedService struct {
	freshness
	namespace, name string
	// service is nil if the Service asks for nothing, and source is nil if it cannot have slices.
	service *annotatedService
	source  *source
	// foreignSlices is current while Kubernetes is known to have no slices for the Service.
	foreignSlices freshness
	// sample is an interface that the last plan has put behind a ClusterIP, or the zero value.
	sample podInterface
	events eventSchedule
}

func (t *trackedService) key() string { return t.namespace + "/" + t.name }

// freshness records whether an object may have changed since it was fetched. The zero value is outdated.
type freshness struct{ isCurrent atomic.Bool }

func (f *freshness) outdate() { f.isCurrent.Store(false) }

// refresh calls fetch if the object is outdated. It stays so if it changes meanwhile, or if fetch fails or panics.
func (f *freshness) refresh(fetch func() error) error {
	if f.isCurrent.Swap(true) {
		return nil
	}
	fetched := false
	defer func() {
		if !fetched {
			f.outdate()
		}
	}()
	err := fetch()
	fetched = err == nil
	return err
}

// trackLocked returns the state of a Service, which it creates if needed.
func (r *reconciler) trackLocked(namespace, name string) *trackedService {
	if r.namespaces[namespace] == nil {
		r.namespaces[namespace] = &trackedNamespace{services: map[string]*trackedService{}, sources: map[string]*source{}}
	}
	services := r.namespaces[namespace].services
	if services[name] == nil {
		services[name] = &trackedService{namespace: namespace, name: name}
	}
	return services[name]
}

// untrack forgets a Service without a source, unless it has changed again since it was fetched.
func (r *reconciler) untrack(t *trackedService) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.namespaces[t.namespace]
	if t.isCurrent.Load() {
		delete(n.services, t.name)
	}
	if len(n.services) == 0 {
		delete(r.namespaces, t.namespace)
	}
}

// isAdmitted reports whether a Service is among those of its namespace that may have slices.
func (r *reconciler) isAdmitted(t *trackedService) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.namespaces[t.namespace].applicants.admits(applicantOf(t.service))
}
