class Bill {
    int4 n; decimal total; nullable decimal tip; nullable uuid id; string plain = "";
    unique tree<n> by_n; tree<total> by_total; unique hash<id> by_id;
};
