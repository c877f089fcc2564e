/* Delivers a cancel or a terminate at the first interrupt check that has not had one yet. interrupter.rs compiles this
 * library, and PostgreSQL preloads it after queen, so the extension under test is the one that users get.
 *
 * An interrupt check is `if (InterruptPending) ProcessInterrupts()`. While a process has an order to interrupt itself, the
 * library keeps that flag set, and replaces the first instructions of that function with a jump to `intercept`. The jump
 * is machine code for x86-64.
 *
 * Two checks count as the same if the same calls within queen lead to them. PostgreSQL's own frames are ignored, because
 * queen only sees that its call into PostgreSQL has failed. */
#include "postgres.h"

#include <dlfcn.h>
#include <link.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <unistd.h>
#include <unwind.h>

#include "access/xact.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "postmaster/bgworker.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/guc.h"

PG_MODULE_MAGIC;

void _PG_init(void);

#define MAX_FRAMES 512
#define SLOTS (1 << 17)
/* A server runs in its data folder. */
#define LOG_FILE "../interrupts"

/* ---- Orders */

#define NONE "none"

/* `Order` in interrupter.rs describes the fields. */
struct order {
    char cancel_series[64], terminate_series[64], function[64];
    int attempt, min_nest_level;
};

/* An attempt gets at most one interrupt. */
static int interrupted_attempt = -1;

/* Whether this is a background worker whose main function the setting `interrupter.worker` of its database names. */
static bool is_chosen_worker;

/* Returns whether this process is to be interrupted. A session's order is a comment that begins its query. */
static bool read_order(struct order *order) {
    if (is_chosen_worker) {
        *order = (struct order){.cancel_series = "worker", .terminate_series = "worker"};
    } else if (!debug_query_string ||
               sscanf(debug_query_string, "/* interrupt %63s %63s %63s %d %d", order->cancel_series,
                      order->terminate_series, order->function, &order->attempt, &order->min_nest_level) != 5) {
        return false;
    }
    return order->attempt != interrupted_attempt;
}

/* ---- Hash tables. They belong to the postmaster, so all processes share them, and they survive a crash of the others. */

struct slot {
    _Atomic uint64 key, value;
};

static struct slot *create_table(void) {
    void *table = mmap(NULL, SLOTS * sizeof(struct slot), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (table == MAP_FAILED) elog(FATAL, "cannot map a table: %m");
    return table;
}

/* Returns the value of a key, which is 0 at first. */
static _Atomic uint64 *look_up(struct slot *table, uint64 key) {
    for (uint64 tried = 0; tried < SLOTS; tried++) {
        struct slot *slot = &table[(key * 0x9e3779b97f4a7c15 / SLOTS + tried) % SLOTS];
        uint64 found = slot->key;
        if (found == 0 && atomic_compare_exchange_strong(&slot->key, &found, key)) return &slot->value;
        if (found == key) return &slot->value;
    }
    elog(PANIC, "a table of the interrupter is full: raise SLOTS");
}

/* ---- Stacks. One call can pass thousands of checks, and the unwinder would take most of the sweep's time. So it only
 * teaches `frame_sizes`, with which later checks step from one return address to the next. */

struct stack {
    void *frames[MAX_FRAMES];
    int count;
    /* Where the latest frame's return address lies. */
    void **position;
};

/* For each return address, the number of words up to the next one. */
static struct slot *frame_sizes;
#define OUTERMOST UINT64_MAX
/* The function aligns its frame, or allocates on the stack. */
#define VARYING (UINT64_MAX - 1)

static _Unwind_Reason_Code learn_frame(struct _Unwind_Context *context, void *argument) {
    struct stack *stack = argument;
    void **position = (void **)_Unwind_GetCFA(context) - 1;
    /* The frames of this library lie below the first position. */
    if (position < stack->position || !_Unwind_GetIP(context)) return _URC_NO_REASON;
    if (stack->count == MAX_FRAMES) abort();
    if (stack->count > 0) {
        _Atomic uint64 *known = look_up(frame_sizes, (uintptr_t)stack->frames[stack->count - 1]);
        uint64 size = position - stack->position;
        *known = *known == 0 || *known == size ? size : VARYING;
    }
    stack->frames[stack->count++] = (void *)_Unwind_GetIP(context);
    stack->position = position;
    return _URC_NO_REASON;
}

/* Collects the return address at `first`, and those of all frames around it. */
static void read_stack(struct stack *stack, void **first) {
    stack->position = first;
    for (stack->count = 0; stack->count < MAX_FRAMES && *stack->position;) {
        uint64 size = *look_up(frame_sizes, (uintptr_t)*stack->position);
        stack->frames[stack->count++] = *stack->position;
        if (size == OUTERMOST) return;
        if (size == 0 || size == VARYING) break;
        stack->position += size;
    }
    stack->position = first;
    stack->count = 0;
    _Unwind_Backtrace(learn_frame, stack);
    *look_up(frame_sizes, (uintptr_t)stack->frames[stack->count - 1]) = OUTERMOST;
}

/* ---- Checks */

/* The addresses of queen's library. */
static uintptr_t queen_start, queen_end;

/* Has a key for each check, kind of interrupt and series. Its value is 1 once that interrupt was delivered. */
static struct slot *delivered;

static bool is_in_queen(void *address) {
    return (uintptr_t)address >= queen_start && (uintptr_t)address < queen_end;
}

static uint64 hash_text(const char *text) {
    return hash_bytes_extended((const unsigned char *)text, strlen(text), 0);
}

/* Returns the identity of the running check, or 0 if it does not count. All checks outside of queen's library count as
 * one for each function, so that functions in SQL get an interrupt too. */
static uint64 identify_check(const struct order *order, const struct stack *stack) {
    uint64 hash = 0;
    for (int i = 0; i < stack->count; i++) {
        void *frame = stack->frames[i];
        if (is_in_queen(frame)) hash = hash_bytes_extended((unsigned char *)&frame, sizeof frame, hash);
    }
    if (hash != 0) return hash;
    return ActivePortal && strcmp(order->function, NONE) != 0 ? hash_text(order->function) : 0;
}

/* Returns whether this kind of interrupt is new for a check in its series, and records it. */
static bool claim(uint64 check, const char *kind, const char *series) {
    uint64 key = hash_combine64(hash_combine64(check, hash_text(kind)), hash_text(series));
    return strcmp(series, NONE) != 0 && atomic_exchange(look_up(delivered, key), 1) == 0;
}

/* Appends a line with the kind, the pid and the stack: offsets in queen's library, and names of PostgreSQL's functions. */
static void log_interrupt(const char *kind, const struct stack *stack) {
    static char buffer[MAX_FRAMES * 100];
    FILE *file = fopen(LOG_FILE, "a");
    if (!file) abort();
    /* The line is written in one piece. */
    setvbuf(file, buffer, _IOFBF, sizeof buffer);
    fprintf(file, "%s %d", kind, MyProcPid);
    for (int i = 0; i < stack->count; i++) {
        void *frame = stack->frames[i];
        Dl_info symbol;
        if (is_in_queen(frame)) {
            /* A return address can belong to the next function. */
            fprintf(file, " 0x%lx", (uintptr_t)frame - 1 - queen_start);
        } else if (i < 8 && dladdr(frame, &symbol) && symbol.dli_sname) {
            fprintf(file, " %s", symbol.dli_sname);
        }
    }
    fputc('\n', file);
    fclose(file);
}

/* Sets the flag that the signal handler of a cancel would set, if this check is new. The next time, sets that of a terminate. */
static void interrupt_if_new(const struct order *order, void **return_address) {
    if (InterruptHoldoffCount || QueryCancelHoldoffCount || CritSectionCount) return;
    if (QueryCancelPending || ProcDiePending || GetCurrentTransactionNestLevel() < order->min_nest_level) return;
    struct stack stack;
    read_stack(&stack, return_address);
    uint64 check = identify_check(order, &stack);
    if (check == 0) return;
    if (claim(check, "cancel", order->cancel_series)) {
        log_interrupt("cancel", &stack);
        QueryCancelPending = true;
    } else if (claim(check, "terminate", order->terminate_series)) {
        log_interrupt("terminate", &stack);
        ProcDiePending = true;
    } else {
        return;
    }
    interrupted_attempt = order->attempt;
}

/* ---- The detour of ProcessInterrupts */

/* `movabs $address, %rax; jmp *%rax` */
static unsigned char jump[12] = {0x48, 0xb8, [10] = 0xff, 0xe0};
static unsigned char original_code[sizeof jump];

/* Sends the next check to `intercept`, if this process has an order. */
static void arm(void) {
    struct order order;
    if (!read_order(&order)) return;
    memcpy((void *)ProcessInterrupts, jump, sizeof jump);
    InterruptPending = true;
}

/* Always calls the real function, so that timeouts and other real interrupts keep working. */
static void intercept(void) {
    int saved_errno = errno;
    struct order order;
    memcpy((void *)ProcessInterrupts, original_code, sizeof jump);
    if (read_order(&order)) interrupt_if_new(&order, (void **)__builtin_frame_address(0) + 1);
    ProcessInterrupts();
    arm();
    errno = saved_errno;
}

static void prepare_detour(void) {
    uintptr_t entry = (uintptr_t)ProcessInterrupts, target = (uintptr_t)intercept;
    uintptr_t page = entry - entry % sysconf(_SC_PAGESIZE);
    memcpy(jump + 2, &target, sizeof target);
    memcpy(original_code, (void *)entry, sizeof jump);
    if (mprotect((void *)page, entry + sizeof jump - page, PROT_READ | PROT_WRITE | PROT_EXEC) != 0) {
        elog(FATAL, "cannot make ProcessInterrupts writable: %m");
    }
}

/* ---- Hooks. Each stage of a statement arms again, because PostgreSQL's main loop can inline a part of ProcessInterrupts,
 * which clears the flag. */

static post_parse_analyze_hook_type next_analyze;
static ExecutorStart_hook_type next_executor_start;
static ProcessUtility_hook_type next_utility;

static void on_analyze(ParseState *state, Query *query, JumbleState *jumble) {
    arm();
    if (next_analyze) next_analyze(state, query, jumble);
}

static void on_executor_start(QueryDesc *query, int flags) {
    arm();
    (next_executor_start ? next_executor_start : standard_ExecutorStart)(query, flags);
}

static void on_utility(PlannedStmt *statement, const char *text, bool is_read_only, ProcessUtilityContext context,
                       ParamListInfo parameters, QueryEnvironment *environment, DestReceiver *receiver,
                       QueryCompletion *completion) {
    arm();
    (next_utility ? next_utility : standard_ProcessUtility)(statement, text, is_read_only, context, parameters,
                                                            environment, receiver, completion);
}

/* A background worker's first commit ends its login, which has applied the settings of its database. */
static void on_transaction(XactEvent event, void *argument) {
    if (event == XACT_EVENT_COMMIT && MyBgworkerEntry) {
        const char *chosen = GetConfigOption("interrupter.worker", true, false);
        is_chosen_worker = chosen && strcmp(chosen, MyBgworkerEntry->bgw_function_name) == 0;
    }
    arm();
}

/* Notes the addresses of a loaded library, and ends the search if they include `function`. */
static int find_queen(struct dl_phdr_info *library, size_t size, void *function) {
    queen_start = queen_end = library->dlpi_addr;
    for (int i = 0; i < library->dlpi_phnum; i++) {
        queen_end = Max(queen_end, queen_start + library->dlpi_phdr[i].p_vaddr + library->dlpi_phdr[i].p_memsz);
    }
    return is_in_queen(function);
}

void _PG_init(void) {
    void *launcher = dlsym(RTLD_DEFAULT, "queen_launcher");
    if (!launcher || !dl_iterate_phdr(find_queen, launcher)) elog(FATAL, "queen must be preloaded before this library");
    delivered = create_table();
    frame_sizes = create_table();
    prepare_detour();

    next_analyze = post_parse_analyze_hook;
    post_parse_analyze_hook = on_analyze;
    next_executor_start = ExecutorStart_hook;
    ExecutorStart_hook = on_executor_start;
    next_utility = ProcessUtility_hook;
    ProcessUtility_hook = on_utility;
    RegisterXactCallback(on_transaction, NULL);
}
