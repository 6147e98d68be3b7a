declare database modes;
class Place {
    uint4 id; double x; double y; float u; float v;
    unique hash<id> by_id; spatial<x, y> by_doubles; spatial<u, v> by_floats; tree<u> by_u;
};
