# cmake -B build -DCMAKE_PREFIX_PATH=DIR && cmake --build build
cmake_minimum_required(VERSION 3.16)
project(samples C CXX)
find_package(quorate 0.2 REQUIRED)

add_executable(stock stock.c)
quorate_compile_schema(stock depot.ddl)
target_link_libraries(stock PRIVATE quorate::quorate)

add_executable(stock_cpp stock.cpp)
quorate_compile_schema(stock_cpp depot.ddl LANGUAGE c++)
target_link_libraries(stock_cpp PRIVATE quorate::static)

add_executable(plant extremedb/alone.c)
quorate_compile_schema(plant extremedb/plant.mco LANGUAGE extremedb)
target_link_libraries(plant PRIVATE quorate::mco)
