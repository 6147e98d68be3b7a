declare database signs;
#define uint4 unsigned<4>
class Tab {
	string	n¬me;
	string a = "open;
	string b = 'bad \q escape';
	uint4 c = 99999999999999999999999;
	uint4 d = §;
};
/* never closed
class Lost { string x; };
