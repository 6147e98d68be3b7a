# find_package(quorate) gives the targets quorate::quorate (shared), quorate::static, quorate::mco and
# quorate::mco_static, and the function quorate_compile_schema.

include(CMakeFindDependencyMacro)
find_dependency(Threads)

get_filename_component(_quorate "${CMAKE_CURRENT_LIST_DIR}/../../.." ABSOLUTE)
if(CMAKE_CROSSCOMPILING)
    find_program(QUORATE_COMMAND quorate NO_CMAKE_PATH NO_CMAKE_FIND_ROOT_PATH)
else()
    find_program(QUORATE_COMMAND quorate HINTS "${_quorate}/bin")
endif()

if(NOT TARGET quorate::quorate)
    add_library(quorate::quorate SHARED IMPORTED)
    set_target_properties(quorate::quorate PROPERTIES
        IMPORTED_LOCATION "${_quorate}/lib/libquorate.so.1"
        IMPORTED_SONAME libquorate.so.1
        INTERFACE_INCLUDE_DIRECTORIES "${_quorate}/include")
    add_library(quorate::static STATIC IMPORTED)
    set_target_properties(quorate::static PROPERTIES
        IMPORTED_LOCATION "${_quorate}/lib/libquorate.a"
        INTERFACE_INCLUDE_DIRECTORIES "${_quorate}/include"
        INTERFACE_LINK_LIBRARIES "Threads::Threads;${CMAKE_DL_LIBS};m")
    add_library(quorate::mco INTERFACE IMPORTED)
    add_library(quorate::mco_static INTERFACE IMPORTED)
    target_link_libraries(quorate::mco INTERFACE quorate::quorate Threads::Threads)
    target_link_libraries(quorate::mco_static INTERFACE quorate::static)
    set_target_properties(quorate::mco quorate::mco_static PROPERTIES
        INTERFACE_INCLUDE_DIRECTORIES "${_quorate}/include/quorate-mco")
endif()
unset(_quorate)

# quorate_compile_schema(TARGET FILE [LANGUAGE c|c++|extremedb] [BYTES]
#                        [DEFINITIONS NAME[=VALUE]...] [INCLUDE_DIRECTORIES DIR...])
#
# Adds the code for a schema to a target. The names of the files come from the schema's text, so
# they are written while CMake configures. It does that again when the schema changes.
function(quorate_compile_schema target file)
    cmake_parse_arguments(PARSE_ARGV 2 given BYTES LANGUAGE "DEFINITIONS;INCLUDE_DIRECTORIES")
    if(DEFINED given_UNPARSED_ARGUMENTS)
        message(FATAL_ERROR "quorate_compile_schema does not take ${given_UNPARSED_ARGUMENTS}")
    elseif(NOT QUORATE_COMMAND)
        message(FATAL_ERROR "The command quorate was not found: set QUORATE_COMMAND to its path")
    elseif(NOT given_LANGUAGE)
        set(given_LANGUAGE c)
    endif()
    get_filename_component(file "${file}" ABSOLUTE)
    set(folder "${CMAKE_CURRENT_BINARY_DIR}/quorate-schemas/${target}")
    set(options --language "${given_LANGUAGE}" --out "${folder}")
    if(given_BYTES)
        list(APPEND options --bytes)
    endif()
    foreach(definition IN LISTS given_DEFINITIONS)
        list(APPEND options -D "${definition}")
    endforeach()
    foreach(directory IN LISTS given_INCLUDE_DIRECTORIES)
        get_filename_component(directory "${directory}" ABSOLUTE)
        list(APPEND options -I "${directory}")
    endforeach()
    execute_process(COMMAND "${QUORATE_COMMAND}" schema compile "${file}" ${options}
        RESULT_VARIABLE result OUTPUT_VARIABLE written OUTPUT_STRIP_TRAILING_WHITESPACE)
    if(NOT result EQUAL 0)
        message(FATAL_ERROR "The schema ${file} was not compiled (${result})")
    endif()
    string(REPLACE "\n" ";" written "${written}")
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${file}" "${QUORATE_COMMAND}")
    list(GET written -1 source)
    file(STRINGS "${source}" included REGEX "^// Included: " ENCODING UTF-8)
    get_filename_component(base "${file}" DIRECTORY)
    foreach(line IN LISTS included)
        string(REGEX REPLACE "^// Included: \"(.*)\"$" "\\1" path "${line}")
        get_filename_component(path "${path}" ABSOLUTE BASE_DIR "${base}")
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS "${path}")
    endforeach()
    target_sources(${target} PRIVATE ${written})
    target_include_directories(${target} PUBLIC "$<BUILD_INTERFACE:${folder}>")
    if(given_LANGUAGE STREQUAL "c++")
        target_compile_features(${target} PUBLIC cxx_std_17)
    elseif(NOT CMAKE_C_COMPILER_LOADED)
        message(FATAL_ERROR "The code for ${file} is C: add C to project(), or give LANGUAGE c++")
    endif()
endfunction()
