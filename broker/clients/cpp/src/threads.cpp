#include "threads.hpp"

namespace millrace::detail {

void Flag::set() {
    const std::lock_guard lock(mutex_);
    is_set_ = true;
    changed_.notify_all();
}

bool Flag::wait_for(Duration limit) const {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, bounded(limit), [this] { return is_set(); });
}

void Threads::start(Task task) {
    const std::lock_guard lock(mutex_);
    if (idle_threads_ <= tasks_.size()) {
        threads_.emplace_back([this] { serve(); });
        ++idle_threads_;
    }

    tasks_.push_back(std::move(task));
    changed_.notify_one();
}

void Threads::join() {
    std::vector<std::thread> threads;
    {
        const std::lock_guard lock(mutex_);
        is_ending_ = true;
        threads.swap(threads_);
        changed_.notify_all();
    }

    for (std::thread& thread : threads) {
        thread.join();
    }
}

void Threads::serve() {
    std::unique_lock lock(mutex_);
    while (true) {
        changed_.wait(lock, [this] { return is_ending_ || !tasks_.empty(); });
        if (tasks_.empty()) {
            return;
        }

        Task task = std::move(tasks_.front());
        tasks_.pop_front();
        --idle_threads_;

        lock.unlock();
        task();
        task = nullptr;
        lock.lock();
        ++idle_threads_;
    }
}

void Loop::post(Task task) {
    const std::lock_guard lock(mutex_);
    tasks_.push_back(std::move(task));
    posted_.notify_one();
}

void Loop::turn() {
    std::vector<Task> tasks;
    {
        std::unique_lock lock(mutex_);
        posted_.wait_until(lock, next_turn_, [this] { return !tasks_.empty(); });
        tasks.swap(tasks_);
    }

    now_ = Clock::now();
    next_turn_ = now_ + 1min;
    for (const Task& task : tasks) {
        task();
    }
}

bool Loop::reached(Time time) {
    if (time > now_) {
        next_turn_ = std::min(next_turn_, time);
    }
    return time <= now_;
}

}  // namespace millrace::detail
