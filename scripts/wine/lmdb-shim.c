/*
 * Lets LMDB run under Wine. `main.ts` builds this file into a DLL, which LMDB's addon then uses instead of kernel32.
 *
 * LMDB maps a range that is much larger than its file, and commits pages as the file grows. Wine maps a file only up
 * to its end. So the file is made large while its section is created, and then gets its real size back. Wine's
 * mapping is a Linux mapping, which follows the growth of the file by itself.
 */
#include <string.h>
#include <windows.h>

/* `mapBytes` in src/storage/lmdb/native.ts. The file is sparse. */
static const long long map_bytes = 1LL << 34;

typedef LONG WINAPI CreateSection(HANDLE *, ULONG, void *, LARGE_INTEGER *, ULONG, ULONG, HANDLE);
typedef LONG HandleToDescriptor(HANDLE, unsigned, int *, unsigned *);

static FARPROC from_ntdll(const char *name) { return GetProcAddress(GetModuleHandleA("ntdll"), name); }

/* Wine refuses to shrink a file that has a section, so this goes straight to Linux x64. */
static void linux_call(long long number, long long first, long long second) {
  __asm__ volatile("syscall" : "+a"(number) : "D"(first), "S"(second) : "rcx", "r11", "memory");
}
enum { linux_close = 3, linux_ftruncate = 77 };

static LONG WINAPI create_section(HANDLE *section, ULONG access, void *object, LARGE_INTEGER *size,
                                  ULONG protection, ULONG flags, HANDLE file) {
  CreateSection *create = (CreateSection *)from_ntdll("NtCreateSection");
  if (protection == PAGE_READONLY) return create(section, access, object, size, protection, flags, file);
  int descriptor;
  LONG status = ((HandleToDescriptor *)from_ntdll("wine_server_handle_to_fd"))(file, 0, &descriptor, NULL);
  if (status != 0) return status;
  LARGE_INTEGER real_size;
  GetFileSizeEx(file, &real_size);
  linux_call(linux_ftruncate, descriptor, map_bytes);
  status = create(section, access, object, size, protection, flags, file);
  linux_call(linux_ftruncate, descriptor, real_size.QuadPart);
  linux_call(linux_close, descriptor, 0);
  return status;
}

FARPROC WINAPI shim_GetProcAddress(HMODULE module, const char *name) {
  return strcmp(name, "NtCreateSection") == 0 ? (FARPROC)create_section : GetProcAddress(module, name);
}

/* LMDB calls it only to commit pages of its map, which Wine has committed from the start. */
void *WINAPI shim_VirtualAlloc(void *address, SIZE_T bytes, DWORD type, DWORD protection) { return address; }
