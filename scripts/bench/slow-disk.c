/* An LD_PRELOAD library that adds EXTRA_MICROSECONDS to each flush. See slow-disk.mjs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static void wait_for_disk(void) {
  struct timespec extra = {0, atol(getenv("EXTRA_MICROSECONDS")) * 1000};
  /* The default timer slack would add up to 50 microseconds. */
  prctl(PR_SET_TIMERSLACK, 1);
  nanosleep(&extra, NULL);
}

/* Delays writes to O_DSYNC descriptors, because each includes a flush. */
static ssize_t after_write(int file, ssize_t result) {
  if (fcntl(file, F_GETFL) & O_DSYNC) wait_for_disk();
  return result;
}

#define SYSTEM(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

ssize_t pwrite(int file, const void *bytes, size_t length, off_t offset) {
  return after_write(file, SYSTEM(pwrite)(file, bytes, length, offset));
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off_t offset) {
  return after_write(file, SYSTEM(pwrite64)(file, bytes, length, offset));
}

ssize_t pwritev(int file, const struct iovec *iov, int count, off_t offset) {
  return after_write(file, SYSTEM(pwritev)(file, iov, count, offset));
}

ssize_t pwritev64(int file, const struct iovec *iov, int count, off_t offset) {
  return after_write(file, SYSTEM(pwritev64)(file, iov, count, offset));
}

int fsync(int file) {
  int result = SYSTEM(fsync)(file);
  wait_for_disk();
  return result;
}

int fdatasync(int file) {
  int result = SYSTEM(fdatasync)(file);
  wait_for_disk();
  return result;
}
