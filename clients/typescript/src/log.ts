/** `console`, pino and winston fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

const writer = (level: string) => (message: string) => {
  console.error("%s %s queen-jobs: %s", new Date().toISOString(), level, message);
};

export const STDERR: Logger = { info: writer("INFO"), warn: writer("WARN"), error: writer("ERROR") };
