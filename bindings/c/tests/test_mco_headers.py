"""A header means the same to a schema for mco.h as to the C compiler."""

import random
import re
import subprocess
from pathlib import Path

import pytest

from programs import QUORATE, build, run

HEADER = """/* Gerät, © Müller */
#ifndef APP_H
#define APP_H
#include <stdint.h>
#include <stdbool.h>
#include <sys/types.h>
#ifdef __cplusplus
extern "C" {
#endif
#define VENDOR "Müller"
#define max(a, b) ((a) > (b) ? (a) : (b))
#define BIT(n) \\
    (UINT32_C(1) << (n))
#define QUOTED(x) #x
#define TEXT(x) QUOTED(x)
#define GAIN 1.1f
#define MODE 0644
typedef uint16_t port_t;
enum level { low = 'A', high = low + 1 };
typedef enum { off, on = BIT(3), } power_t;
enum { LENGTH = max(4, 8) };
#pragma pack(push, 1)
typedef struct frame { uint8_t bytes[LENGTH]; struct frame *next; } frame_t;
#pragma pack(pop)
extern int send_frame(const frame_t *frame, void (*done)(int), ...);
static inline bool is_on(power_t power) { return power == on; }
#ifdef __cplusplus
}
#endif
#endif
"""
SCHEMA = """#include "app.h"
declare database d;
class A { uint4 mode = MODE; double gain = GAIN; int8 max = (port_t)-1; level rank = high;
          power_t power = on; char<LENGTH + 1> name = "v" TEXT(MODE); boolean up = true; list; };
"""
PROGRAM = """#include "app.h"
#include "d.h"
#include "check.h"
#define SAME(type, f, value) { type v; OK(A_##f##_get(&o, &v)); CHECK(v == (value)); }
int main(void) {
    mco_db_h db; mco_trans_h t; A o; char name[10];
    OK(mco_db_open("d", d_get_dictionary(), NULL, 1 << 20, 128) || mco_db_connect("d", &db));
    OK(mco_trans_start(db, MCO_READ_WRITE, 0, &t) || A_new(t, &o));
    SAME(uint4, mode, MODE) SAME(double, gain, GAIN) SAME(int8, max, (port_t)-1)
    SAME(enum level, rank, high) SAME(power_t, power, on) SAME(mco_bool, up, true)
    OK(A_name_get(&o, name, sizeof name) || strcmp(name, "v" TEXT(MODE)));
    return mco_trans_commit(t) || mco_db_disconnect(db) || mco_db_close("d");
}
"""
#: `save DEVICE`, `open DEVICE` or `load [DEVICE]`: adds a record, and prints all.
KEEPER = """#include "d.h"
#include "check.h"
static mco_size_sig_t put(void *f, const void *p, mco_size_t n) { return (int)fwrite(p, 1, n, f); }
static mco_size_sig_t get(void *f, void *p, mco_size_t n) { return (int)fread(p, 1, n, f); }
int main(int argc, char **argv) {
    mco_db_h db; mco_trans_h t; mco_cursor_t c; mco_db_params_t p; A o; uint4 mode;
    mco_device_t d[] = {
        {.type = MCO_MEMORY_CONV, .assignment = MCO_MEMORY_ASSIGN_DATABASE, .size = 1 << 20},
        {.type = MCO_MEMORY_FILE, .assignment = MCO_MEMORY_ASSIGN_PERSISTENT}};
    int loads = !strcmp(argv[1], "load"), saves = !strcmp(argv[1], "save");
    FILE *f = fopen("image", saves ? "w" : "r");
    strcpy(d[1].dev.file.name, argv[argc - 1]);
    mco_db_params_init(&p);
    OK(loads ? mco_db_load(f, get, "d", d_get_dictionary(), d, argc > 2 ? 2 : 1, &p)
             : mco_db_open_dev("d", d_get_dictionary(), d, 2, &p));
    OK(mco_db_connect("d", &db) || mco_trans_start(db, MCO_READ_WRITE, 0, &t) || A_new(t, &o));
    OK(mco_trans_checkpoint(t) || A_list_cursor(t, &c) || mco_cursor_first(t, &c));
    do {
        OK(A_from_cursor(t, &c, &o) || A_mode_get(&o, &mode));
        printf("%u ", mode);
    } while (!mco_cursor_next(t, &c));
    OK(mco_trans_commit(t) || (saves && mco_db_save(f, put, db)));
    return fclose(f) || mco_db_disconnect(db) || mco_db_close("d");
}
"""


def warnings_of(folder: Path, schema: str) -> str:
    (folder / "d.mco").write_text(schema)
    command = [QUORATE, "schema", "compile", "d.mco", "--language", "extremedb"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stderr


def linked(folder: Path, source: str) -> Path:
    (folder / "main.c").write_text(source)
    return build(folder, folder / "main.c", folder / "d.c", package="quorate-mco", sanitize=False)


@pytest.mark.parametrize("encoding, newline", [("latin-1", "\n"), ("utf-8-sig", "\r\n")])
def test_one_header_serves_program_and_schema(tmp_path: Path, encoding: str, newline: str) -> None:
    (tmp_path / "app.h").write_text(HEADER, encoding, newline=newline)
    (warning,) = warnings_of(tmp_path, SCHEMA).splitlines()
    assert warning.startswith("d.mco:3: warning: this default is 420")
    run(linked(tmp_path, PROGRAM))


def test_data_with_the_released_values_opens_and_loads(tmp_path: Path) -> None:
    schema = "declare database d; enum E { e = %s }; class A { uint4 mode = %s; char<%s> c; list; }"
    assert not warnings_of(tmp_path, schema % (10, 644, 10))
    assert run(linked(tmp_path, KEEPER), "save", "old", cwd=tmp_path) == "644 "
    assert "but 10 here" in warnings_of(tmp_path, schema % ("010", "0644", "010"))
    program = linked(tmp_path, KEEPER)
    for arguments in ["open old", "load", "load new"]:
        assert run(program, *arguments.split(), cwd=tmp_path) == "644 420 "


OPERANDS = r"""0 1 2 7 31 010 0644 0b101 1u 3U 5l 9ull 0x7fffffff 0x80000000 2147483648 037777777777
    0xffffffffffffffff 'A' '\n' '\377' '\x7f' INT_MIN UINT16_MAX UINT_MAX INT64_C(3)""".split()
OPERATORS = "+ - * / % & | ^ < <= > >= == != && ||".split()
CASTS = ["(char)", "(uint8_t)", "(short)", "(unsigned)", "(int)", "(unsigned long)", "(_Bool)"]


def expression(chance: random.Random, depth: int, casts: list[str]) -> str:
    """One without undefined behaviour: divisors are positive, and signed operands are small."""
    if depth == 0:
        return chance.choice(OPERANDS)
    a, b, c = (expression(chance, chance.randrange(depth), casts) for _ in range(3))
    sign = chance.choice(OPERATORS)
    if sign in "/%":
        return f"({a} {sign} ({b} & 255 | 1))"
    if sign in "+-*":
        return chance.choice([f"({a} % 9999 {sign} ({b} % 9999))", f"(({a} ^ 0ul) {sign} {b})"])
    prefix, bits = chance.choice(["~", "!", "+", *casts]), chance.randrange(32)
    forms = [f"{a} {sign} {b} {chance.choice('&|<')} {c}", f"{a} ? {b} : {c}", f"{prefix}{a}"]
    forms += [f"{a} {sign} {b}", f"-({a} / 2)", f"{a} >> {bits}", f"({a} & 1) << {bits}"]
    return f"({chance.choice(forms)})"


def test_random_defaults_and_conditions(tmp_path: Path) -> None:
    chance, count = random.Random(1), 600
    lines = ["#include <limits.h>", "#include <stdint.h>"]
    for n in range(count):
        yes, no = (f"#define V{n} {expression(chance, 4, CASTS)}" for _ in range(2))
        lines += [f"#if {expression(chance, 3, [])}", yes, "#else", no, "#endif"]
    (tmp_path / "app.h").write_text("\n".join(lines))
    classes = "".join(f"class C{n} {{ int8 value = V{n}; }};\n" for n in range(count))
    warnings_of(tmp_path, f'#include "app.h"\ndeclare database d;\n{classes}')
    # A long text is an array of characters, so the program prints it.
    text = re.search(r"(?s)static const char quorate_text.*?;\n\n", (tmp_path / "d.c").read_text())
    prints = "".join(f'printf("in C %lld;", (long long)V{n});\n' for n in range(count))
    (tmp_path / "main.c").write_text(
        f'#include <stdio.h>\n#include "app.h"\n{text[0]}'
        f"int main(void) {{ {prints} puts(quorate_text); }}"
    )
    run("cc", "-w", "main.c", cwd=tmp_path)
    output = run(tmp_path / "a.out")
    assert re.findall(r"value = (\S+);", output) == re.findall(r"in C (-?\d+);", output) != []
