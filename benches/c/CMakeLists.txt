# `cargo xtask c bench` builds and runs this.
cmake_minimum_required(VERSION 3.16)
project(compare C)
find_package(quorate REQUIRED)
add_compile_options(-O2 -Wall -Wextra -Werror)

add_library(mco STATIC mco.c)
quorate_compile_schema(mco bench.mco LANGUAGE extremedb)
target_link_libraries(mco PRIVATE quorate::mco)

add_executable(compare compare.c typed.c lmdb.c sqlite.c)
quorate_compile_schema(compare bench.mco)
target_link_libraries(compare PRIVATE quorate::quorate mco lmdb sqlite3)
