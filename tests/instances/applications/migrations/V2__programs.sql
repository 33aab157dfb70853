CREATE FUNCTION shout(words TEXT) RETURNS TEXT RETURN UPPER(words);
CREATE TRIGGER loud BEFORE INSERT ON customers FOR EACH ROW SET NEW.name = shout(NEW.name);
CREATE VIEW names AS SELECT name FROM customers;
CREATE EVENT visit ON SCHEDULE EVERY 1 SECOND DO UPDATE carts SET items = items + 1;
INSERT INTO customers (name) VALUES ('first customer');
