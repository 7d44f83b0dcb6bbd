// GCC 12 gave this function of libstdc++ a new symbol version, GLIBCXX_3.4.30, which the RHEL 9 family lacks. RocksDB needs
// nothing else that new, so shoald brings its own definition. A static libstdc++ is no way out: Debian 12's needs glibc 2.36.
#include <condition_variable>
#include <mutex>
#include <pthread.h>

#if defined(_GLIBCXX_RELEASE) && _GLIBCXX_RELEASE >= 12
void std::condition_variable::wait(std::unique_lock<std::mutex>& lock) {
  pthread_cond_wait(native_handle(), lock.mutex()->native_handle());
}
#endif
