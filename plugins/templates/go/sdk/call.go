package outboxd

import (
	"fmt"
	"os"
	"runtime"
	"strings"
)

// inHand holds the state of the message in hand. A plugin has one at a time.
var inHand struct {
	// settled: its handler has returned. A request after that would be lost to it.
	settled bool
	// received counts the bytes of payloads and answers since memory was last collected, over several messages.
	received int
}

// requireInHand ends the attempt if the handler has returned: nobody would look at the result of the deed.
func requireInHand(deed string) {
	if inHand.settled {
		mistake("a goroutine " + deed + " after the handler had returned: wait for it, as with sync.WaitGroup")
	}
}

// receivedMax is when memory is collected. Go would not do it in time: what the host writes comes while no collection may go on.
const receivedMax = 4 << 20

func receive(bytes []byte) {
	inHand.received += len(bytes)
}

// yields is how often goroutines that the handler did not wait for may go on, to come to their end.
const yields = 100

// run calls the handler for one message. A mistake that would pass for a delivery ends the attempt instead.
func run(deliver func() error) error {
	inHand.settled = false
	if inHand.received > receivedMax {
		runtime.GC()
		inHand.received = 0
	}
	defer tellPanic()
	before := runtime.NumGoroutine()
	err := deliver()
	inHand.settled = true
	if err == nil {
		for i := 0; i < yields && runtime.NumGoroutine() > before; i++ {
			runtime.Gosched()
		}
		if runtime.NumGoroutine() > before && isAtWork() {
			mistake("the handler returned while a goroutine of its own still ran: wait for it, as with sync.WaitGroup")
		}
	}
	return err
}

// isAtWork says whether a goroutine sleeps or computes. A blocked one is no loss: nobody will wake it.
func isAtWork() bool {
	stacks := make([]byte, 64<<10)
	stacks = stacks[:runtime.Stack(stacks, true)]
	_, others, _ := strings.Cut(string(stacks), "\n\n")
	for _, stack := range strings.Split(others, "\n\n") {
		first, _, _ := strings.Cut(stack, "\n")
		if strings.Contains(first, "[sleep") || strings.Contains(first, "[runnable") {
			return true
		}
	}
	return false
}

// mistake ends the attempt with one sentence, which becomes the message's error.
func mistake(sentence string) {
	fmt.Fprintln(os.Stderr, sentence)
	os.Exit(2)
}

// tellPanic says what went wrong and at which place, instead of the runtime's list of goroutines.
func tellPanic() {
	if cause := recover(); cause != nil {
		mistake(fmt.Sprintf("panic: %v, at %s", cause, place()))
	}
}

// place is the line of the plugin's own that panicked, or that called the library that did.
func place() string {
	// Without runtime.Callers, place, tellPanic and the runtime's panic.
	pcs := make([]uintptr, 50)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	panicking, more := frames.Next()
	library, _ := strings.CutSuffix(panicking.File, "runtime/panic.go")
	for more {
		var frame runtime.Frame
		frame, more = frames.Next()
		isOwn := strings.HasPrefix(frame.Function, "main.") || library != "" && !strings.HasPrefix(frame.File, library)
		if isOwn {
			return fmt.Sprintf("%s:%d", frame.File[strings.LastIndexByte(frame.File, '/')+1:], frame.Line)
		}
	}
	return "a place that is not known"
}
