"""Finds passwords and the values of Secrets, and hides them in records and other text.

hiding.py               redacts records and other text; start here
foreign.py              redacts a program's text where it enters one of our sentences
passwords.py objects.py formats.py literals.py
                        find passwords in scenarios, objects and connection strings
known.py decoding.py    find known passwords in any spelling or encoding
output.py tables.py     hide passwords in logs by where they stand
redaction.py hashed.py  hide them in documents, and for the hash of a saved search
vocabulary.py extent.py tell words from passwords, and find where a value ends

Passwords are hidden in a program's text where it enters a record or one of our sentences. Our own
words are never hidden, so a password such as `primary` cannot garble them. To quote a program, pass
its text through `redacted`, after any decision about it.
"""
