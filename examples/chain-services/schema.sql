create table sessions (token text primary key, customer text not null);
create table stock (sku text primary key, count integer not null);
insert into sessions values ('ann-token', 'ann');
insert into stock values ('apple', 5);
