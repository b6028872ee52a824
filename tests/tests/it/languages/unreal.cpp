// The headers between macros that Unreal defines everywhere, without exceptions and RTTI.
#define check(condition) static_assert(true)
#define checkf(...)
#define ensure(condition) (condition)
#define verify(condition) (condition)
#define likely(condition) (condition)
#define unlikely(condition) (condition)
#define TEXT(text) L##text
#define PI 3.14f
#define TRUE 1
#define FALSE 0
#define IN
#define OUT
#define INDEX_NONE -1
#define FORCEINLINE inline
#define GENERATED_BODY(...)
#define UPROPERTY(...)

#include "cairn.hpp"
#include "cases.hpp"
#include "earlier.hpp"

bool login(cairn::Rules& rules) { return bool(rules.eval(cairn::cases::LoginContext())); }
bool by_name(cairn::Rules& rules) { return bool(rules.begin("login").player(1).decide()); }
bool rolls(cairn::Rules& rules, cairn::Misses* misses) {
    return rules.roll("gems") && rules.roll("gems", 1, 0) && rules.roll("gems", 1, misses) && rules.roll("gems", 1, 0, nullptr);
}

#ifdef ON_THE_RULES
bool unchained(cairn::Rules& rules) { return rules.begin("login", 1, 1, 1) && rules.decide(); }
#endif
