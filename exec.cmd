@rem npm signals only its shell, so the npm scripts that start a server replace that shell with "exec".
@rem Windows has no such command. Its shell finds this file instead, which runs the arguments.
@%*
